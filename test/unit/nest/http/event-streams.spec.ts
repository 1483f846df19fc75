import { expect, it } from '@jest/globals';
import { RouterResponseController } from '@nestjs/core/router/router-response-controller.js';
import { firstValueFrom, range, tap, type Observable } from 'rxjs';
import { patchEventStreams } from '../../../../lib/nest/http/internals/event-streams.js';

it('A synchronous event stream stops as soon as Nest unsubscribes', async () => {
  const controller = RouterResponseController.prototype as any;
  controller.sse = (events: Observable<number>) => firstValueFrom(events);
  patchEventStreams((error) => error);
  const read: number[] = [];
  await controller.sse(range(1, 100).pipe(tap((row) => read.push(row))), {});
  expect(read).toEqual([1]);
});
