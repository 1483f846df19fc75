import { describe, expect, it } from '@jest/globals';
import { QuarantineLog } from '../../../../../lib/stores/redis/node/quarantine-log.js';
import { ManualRuntime } from '../../../../../lib/testing/manual-runtime.js';

describe('QuarantineLog', () => {
  it('logs one line for the nodes of a first deployment, and one for each later loss of data', async () => {
    const runtime = new ManualRuntime();
    const lines: string[] = [];
    const log = new QuarantineLog(3, runtime.clock, (line) => lines.push(line));
    for (const node of ['c', 'a', 'b']) log.found(node, 30_000);
    log.endStartup();
    await runtime.advance(10_000);
    expect(lines).toEqual([expect.stringMatching(/^The Redis nodes a, b, c have started without data.* UTC\./)]);
    log.lost('b', 'all data', 30_000, false);
    expect(lines.slice(1)).toEqual([
      expect.stringMatching(/^Redis node b has lost its data\. It grants no locks for 30 s.* don't restart another/),
    ]);
  });
});
