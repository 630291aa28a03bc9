# A cluster of three nodes, for Kubernetes 1.31 and later. docs/install.md says how to make the two
# Secrets that it needs, and docs/upgrade.md how to upgrade it.

# Where the nodes find each other.
apiVersion: v1
kind: Service
metadata:
  name: ukehi-nodes
  labels: {app: ukehi}
spec:
  clusterIP: None
  # No node is ready before a majority has elected a leader, and for that they must find each other.
  publishNotReadyAddresses: true
  selector: {app: ukehi}
  ports:
    - {name: nodes, port: 7101}
---
# Where clients find a node that is ready. Each serves reads, and passes writes on to the leader.
apiVersion: v1
kind: Service
metadata:
  name: ukehi
  labels: {app: ukehi}
spec:
  selector: {app: ukehi}
  ports:
    - {name: clients, port: 6391}
    - {name: admin, port: 8091}
---
# Two of three nodes are a majority: whoever empties machines may take away one at a time.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: ukehi
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: ukehi}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: ukehi
  labels: {app: ukehi}
spec:
  serviceName: ukehi-nodes
  replicas: 3
  # The pods are ukehi-1 to ukehi-3, as the nodes' ids begin with 1.
  ordinals: {start: 1}
  # A new cluster is founded by all of its nodes together: the first alone would never be ready.
  podManagementPolicy: Parallel
  # One pod at a time, and the next one once the last is ready: clients notice nothing.
  updateStrategy: {type: RollingUpdate}
  selector:
    matchLabels: {app: ukehi}
  template:
    metadata:
      labels: {app: ukehi}
    spec:
      # Kubernetes would set UKEHI_PORT and the like for the Service, which no node needs.
      enableServiceLinks: false
      automountServiceAccountToken: false
      # The pause below, and 10 s at most in which a node hands over the lead and answers its clients.
      terminationGracePeriodSeconds: 30
      # One machine that fails must not take a majority along.
      topologySpreadConstraints:
        - maxSkew: 1
          minDomains: 3
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: DoNotSchedule
          labelSelector:
            matchLabels: {app: ukehi}
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        # Without this, all files of the data get their group anew at each start.
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: ukehi
          image: ukehi:0.2.2
          # The first three nodes found the cluster, and others join it. To add node 4, make its
          # certificate as in docs/install.md, add both files to the Secret ukehi-certs, and run
          # `kubectl scale statefulset ukehi --replicas=4`. Before you scale down, remove the node:
          # `ukehi member remove 4`.
          command: [sh, -ec]
          args:
            - |
              if [ "$UKEHI_ID" -gt 3 ]; then
                unset UKEHI_PEER
                export UKEHI_ADVERTISE="ukehi-$UKEHI_ID.ukehi-nodes:7101"
                export UKEHI_JOIN=ukehi-1.ukehi-nodes:8091,ukehi-2.ukehi-nodes:8091,ukehi-3.ukehi-nodes:8091
              fi
              exec ukehi start
          # The node goes on for as long as it takes until nobody sends it new connections.
          lifecycle:
            preStop:
              sleep: {seconds: 5}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          env:
            - name: UKEHI_ID
              valueFrom:
                fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}
            # Names, since a pod has another address after each start. Nodes look them up each time.
            - name: UKEHI_PEER
              value: 1=ukehi-1.ukehi-nodes:7101,2=ukehi-2.ukehi-nodes:7101,3=ukehi-3.ukehi-nodes:7101
            - {name: UKEHI_LISTEN, value: "0.0.0.0:7101"}
            - {name: UKEHI_CLIENT, value: "0.0.0.0:6391"}
            - {name: UKEHI_ADMIN, value: "0.0.0.0:8091"}
            - {name: UKEHI_DATA_DIR, value: /var/lib/ukehi/data}
            # The log's keys come as systemd would hand them over: a file in a directory that others
            # guard.
            - {name: CREDENTIALS_DIRECTORY, value: /etc/ukehi/keys}
            - {name: UKEHI_KEY_CREDENTIAL, value: log.keys}
            - {name: UKEHI_CA, value: /etc/ukehi/certs/ca.pem}
            - {name: UKEHI_CERT, value: /etc/ukehi/certs/node-$(UKEHI_ID).pem}
            - {name: UKEHI_KEY, value: /etc/ukehi/certs/node-$(UKEHI_ID).key}
            - {name: UKEHI_LOG_FORMAT, value: json}
          ports:
            - {name: nodes, containerPort: 7101}
            - {name: clients, containerPort: 6391}
            - {name: admin, containerPort: 8091}
          # A node that reads its data answers nobody yet: 1 GiB takes seconds, on a slow disk more.
          startupProbe:
            httpGet: {path: /healthz, port: admin, scheme: HTTPS}
            periodSeconds: 2
            failureThreshold: 900
          # Fails only if the node's own loop hangs. A node without a leader is healthy: to restart
          # it would help nobody.
          livenessProbe:
            httpGet: {path: /healthz, port: admin, scheme: HTTPS}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          # A read and a write would succeed here now.
          readinessProbe:
            httpGet: {path: /readyz, port: admin, scheme: HTTPS}
            periodSeconds: 2
            timeoutSeconds: 3
            failureThreshold: 2
          # docs/install.md has what a node needs for more data than 1 GiB.
          resources:
            requests: {cpu: "1", memory: 4Gi}
            limits: {memory: 4Gi}
          volumeMounts:
            - {name: data, mountPath: /var/lib/ukehi}
            - {name: keys, mountPath: /etc/ukehi/keys, readOnly: true}
            - {name: certs, mountPath: /etc/ukehi/certs, readOnly: true}
      volumes:
        # Not on the disk of the data: whoever gets one of the two can read nothing.
        - name: keys
          secret: {secretName: ukehi-keys, defaultMode: 0440}
        # Renewed certificates appear here by themselves, and the nodes take them without a restart.
        - name: certs
          secret: {secretName: ukehi-certs, defaultMode: 0440}
  # A volume outlives its pod. A node whose volume is lost may start with an empty one: the two
  # others notice, and bring it everything.
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 10Gi}
