import { Crud, Override, ParsedBody } from '@dataui/crud';
import { Controller } from '@nestjs/common';
import { LockIf, Overlap, report, serve } from './common.js';

class Thing {
  name = '';
}

await report(['none', 'above', 'below'], async (place) => {
  const overlap = new Overlap();

  @Crud({ model: { type: Thing }, validation: false })
  @Controller('things')
  class Things {
    readonly service = { createOne: async () => 'The generated route has answered.' };

    @LockIf(place === 'above', 'things')
    @Override()
    @LockIf(place === 'below', 'things')
    async createOne(@ParsedBody() thing: Thing): Promise<string> {
      await overlap.pause();
      return `created ${thing.name}`;
    }
  }

  const post = await serve({ controllers: [Things] });
  return { answers: await overlap.callTwice(() => post('/things', { name: 'chair' })) };
});
