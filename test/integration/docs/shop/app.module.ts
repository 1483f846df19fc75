import { Controller, Module, Param, ParseIntPipe, Post } from '@nestjs/common';
import { DistributedLockModule, WithLock } from 'nestjs-fenced-lock';

@Controller('tickets')
class TicketsController {
  @Post(':id/purchase')
  @WithLock('ticket:{0}')
  async purchase(@Param('id', ParseIntPipe) id: number): Promise<{ sold: number }> {
    return { sold: id };
  }
}

/** Stands in for the method of `ConfigService`. */
function getOrThrow(name: string): string {
  const value = process.env[name];
  if (value === undefined) throw new TypeError(`${name} is not set.`);
  return value;
}

/** The application that a reader has after the first steps. */
@Module({
  imports: [DistributedLockModule.forRootAsync({ useFactory: () => ({ nodes: [getOrThrow('REDIS_URL')] }) })],
  controllers: [TicketsController],
})
export class AppModule {}
