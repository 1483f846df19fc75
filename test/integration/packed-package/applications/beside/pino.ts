import { Logger, LoggerModule } from 'nestjs-pino';
import { serve } from './shop.js';

await serve({
  imports: [LoggerModule.forRoot({ pinoHttp: { genReqId: (request) => request.headers['x-request-id']! } })],
  record(name, work, app) {
    app.get(Logger).log(name);
    return work();
  },
});
