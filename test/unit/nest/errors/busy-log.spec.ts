import { expect, it, jest } from '@jest/globals';
import { LockBusyError } from '../../../../lib/common/errors.js';
import { BusyLog } from '../../../../lib/nest/errors/busy-log.js';

it('A burst of refused requests gets one short line, and the next line has its count', () => {
  using now = jest.spyOn(performance, 'now').mockReturnValue(0);
  const lines: string[] = [];
  const log = new BusyLog((line) => lines.push(line));
  const error = new LockBusyError('seat:7', 30_000, 0, { holder: { pod: 'shop-1', pid: 12, since: new Date() } });
  for (let ms = 0; ms <= 20_000; ms += 100) {
    now.mockReturnValue(ms);
    log.refused(error);
  }
  const line = 'Refused a request, because lock "seat:7" is busy, held by shop-1 (pid 12).';
  const withCount = `${line} Busy keys have refused 99 more since the last such line.`;
  expect(lines).toEqual([line, withCount, withCount]);
});
