// Runs the unchanged programs and data of released versions: see tests/released/README.md in the
// repository. Each version has a folder in `released`.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { installed, run } from './helpers.mjs';

for (const version of ['0.2.0', '0.2.1']) {
  for (const [what, program, ...args] of [
    [`types that version ${version} exported`, installed('tsc'), '-p', '.'],
    [`exports and options of version ${version}`, process.execPath, 'api.mjs'],
    [`data that version ${version} stored`, process.execPath, 'data.mjs'],
  ]) {
    test(what, () =>
      run(program, args, { cwd: `released/${version}`, timeout: 600_000 }).catch(({ message, stdout }) =>
        assert.fail(`${message}\n${stdout}`),
      ),
    );
  }
}
