import { afterEach, expect, it } from '@jest/globals';
import { Catch, Get, UseFilters, type ArgumentsHost } from '@nestjs/common';
import { answerOf, closeApplications, startRoutes } from '../../../integration/nest/route-application.js';

afterEach(closeApplications);

it('An error of the application reaches the filter for its class unchanged', async () => {
  @Catch(RangeError)
  class Declined {
    catch(error: RangeError, host: ArgumentsHost): void {
      host.switchToHttp().getResponse().status(402).send(error.message);
    }
  }
  class Orders {
    @Get()
    @UseFilters(Declined)
    pay(): void {
      throw new RangeError('The balance is too low.');
    }
  }
  const { url } = await startRoutes(Orders);
  expect(await answerOf(url)).toBe('402 The balance is too low.');
});
