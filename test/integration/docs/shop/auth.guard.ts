import { Injectable, type CanActivate, type ExecutionContext } from '@nestjs/common';

/** Stands in for the reader's authentication. A header says whose request it is. */
@Injectable()
export class AuthGuard implements CanActivate {
  canActivate(context: ExecutionContext): boolean {
    const request = context.switchToHttp().getRequest();
    request.user = { walletId: Number(request.headers['x-wallet']) };
    return true;
  }
}
