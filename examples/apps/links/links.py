"""Short links: POST a URL to get its link, which redirects and counts its visits."""

import json
import re
from dataclasses import dataclass
from urllib.parse import quote

from componentize_py_types import Err, Ok
from wit_world import exports
from wit_world.imports import atomics, store, streams, types

MAX_URL_BYTES = 2048
DIGITS = "0123456789abcdefghijklmnopqrstuvwxyz"


@dataclass
class Response:
    status: int
    text: str
    location: str | None = None


class IncomingHandler(exports.IncomingHandler):
    def handle(self, request: types.IncomingRequest, response_out: types.ResponseOutparam) -> None:
        path, _, query = (request.path_with_query() or "").partition("?")
        path = path.rstrip("/")
        with store.open("default") as bucket:
            if isinstance(request.method(), types.Method_Post):
                response = shorten(bucket, path, read_body(request))
            else:
                response = follow(bucket, path.rpartition("/")[2], query)
        send(response, response_out)


def shorten(bucket: store.Bucket, path: str, body: bytes) -> Response:
    # A header takes only ASCII, so other bytes are escaped.
    url = quote(body.removeprefix(b"\xef\xbb\xbf").strip(), safe="%/:?#[]@!$&'()*+,;=")
    if len(body) > MAX_URL_BYTES or not re.match(r"https?://[^/]", url, re.IGNORECASE):
        return Response(400, f"expected an http or https URL of at most {MAX_URL_BYTES} bytes as the body")
    code = base36(atomics.increment(bucket, "links", 1))
    bucket.set(f"url:{code}", url.encode())
    return Response(201, f"{path}/{code}", location=f"{path}/{code}")


def follow(bucket: store.Bucket, code: str, query: str) -> Response:
    url = bucket.get(f"url:{code}")
    if url is None:
        return Response(404, "no such link: POST a URL to make one")
    if query == "visits":
        return Response(200, json.dumps({"url": url.decode(), "visits": int(bucket.get(f"visits:{code}") or 0)}))
    atomics.increment(bucket, f"visits:{code}", 1)
    return Response(302, url.decode(), location=url.decode())


def base36(number: int) -> str:
    rest, digit = divmod(number, len(DIGITS))
    return (base36(rest) if rest else "") + DIGITS[digit]


def read_body(request: types.IncomingRequest) -> bytes:
    """Stops soon after MAX_URL_BYTES."""
    data = b""
    with request.consume() as body, body.stream() as stream:
        try:
            while len(data) <= MAX_URL_BYTES:
                data += stream.blocking_read(MAX_URL_BYTES)
        except Err as error:
            if not isinstance(error.value, streams.StreamError_Closed):
                raise
    return data


def send(response: Response, out: types.ResponseOutparam) -> None:
    headers = [("content-type", b"text/plain; charset=utf-8")]
    if response.location:
        headers.append(("location", response.location.encode()))
    outgoing = types.OutgoingResponse(types.Fields.from_list(headers))
    outgoing.set_status_code(response.status)
    body = outgoing.body()
    types.ResponseOutparam.set(out, Ok(outgoing))
    data = f"{response.text}\n".encode()
    with body.write() as stream:
        for start in range(0, len(data), 4096):  # the most that one call takes
            stream.blocking_write_and_flush(data[start : start + 4096])
    types.OutgoingBody.finish(body, None)
