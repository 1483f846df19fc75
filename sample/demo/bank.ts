import { once } from 'node:events';
import { createServer, type IncomingMessage, type Server } from 'node:http';
import { json } from 'node:stream/consumers';
import type { AddressInfo } from 'node:net';
import { LockManager } from 'nestjs-fenced-lock';
import { BankService, type ChargeOptions } from '../shop/bank.service.js';
import { BillingLedger } from './billing-ledger.js';
import { refuseOtherSites } from './other-sites.js';

type Operation = 'charge' | 'fraud check' | 'exchange rate' | 'long job' | 'short job';

export interface BankRequest {
  readonly operation: Operation;
  /** The name of the instance that sent the request. */
  readonly instance: string;
  readonly customer?: string;
  readonly amount?: number;
  readonly idempotencyKey?: string;
  readonly token?: number | undefined;
}

const USUAL_RATE = 1.1;
const PAYMENT_REQUIRED = 402;

/** A handler throws this error to decline a charge. */
export class CardDeclinedError extends Error {
  constructor() {
    super('The bank has declined the card.');
  }
}

type Handler = (request: BankRequest) => Promise<unknown> | void;

/**
 * The bank of all instances. Scenarios decide when it responds, so they know when an instance is in the middle of its
 * work.
 */
export class BankServer {
  readonly ledger = new BillingLedger();
  private readonly handlers = new Map<Operation, Handler>();

  private constructor(private readonly server: Server) {}

  static async start(): Promise<BankServer> {
    const server = createServer();
    const bank = new BankServer(server);
    server.on('request', (request, response) => {
      refuseOtherSites(request, response, () => {
        bank.handle(request).then(
          (result) => response.end(JSON.stringify(result ?? null)),
          (error) => response.writeHead(error instanceof CardDeclinedError ? PAYMENT_REQUIRED : 400).end(),
        );
      });
    });
    await once(server.listen(0, '127.0.0.1'), 'listening');
    return bank;
  }

  get url(): string {
    return `http://127.0.0.1:${(this.server.address() as AddressInfo).port}`;
  }

  /**
   * Replaces the handler of an operation. The response is sent when its promise resolves, or at once without a handler.
   */
  on(operation: Operation, handler: Handler): void {
    this.handlers.set(operation, handler);
  }

  /** Responds to all further requests at once. */
  removeHandlers(): void {
    this.handlers.clear();
  }

  async close(): Promise<void> {
    const closed = once(this.server, 'close');
    this.server.close();
    this.server.closeAllConnections();
    await closed;
  }

  private async handle(message: IncomingMessage): Promise<unknown> {
    const request = (await json(message)) as BankRequest;
    try {
      const result = await this.handlers.get(request.operation)?.(request);
      this.ledger.add(request);
      return result;
    } catch (error) {
      if (error instanceof CardDeclinedError) this.ledger.addDeclined(request);
      throw error;
    }
  }
}

/** Replaces the shop's `BankService` in one instance. */
export class BankClient extends BankService {
  constructor(
    private readonly url: string,
    readonly instance: string,
  ) {
    super();
  }

  override async charge(customer: string, amount: number, { signal, ...options }: ChargeOptions = {}): Promise<void> {
    await this.send({ operation: 'charge', customer, amount, ...options }, signal);
  }

  override async checkForFraud(): Promise<void> {
    await this.send({ operation: 'fraud check' });
  }

  override async exchangeRate(): Promise<number> {
    const rate = await this.send({ operation: 'exchange rate', token: LockManager.current()?.fencingToken });
    return typeof rate === 'number' ? rate : USUAL_RATE;
  }

  async run(operation: 'long job' | 'short job', token: number): Promise<void> {
    await this.send({ operation, token });
  }

  private async send(request: Omit<BankRequest, 'instance'>, signal: AbortSignal | null = null): Promise<unknown> {
    const body = JSON.stringify({ ...request, instance: this.instance });
    const response = await fetch(this.url, { method: 'POST', body, signal });
    if (response.status === PAYMENT_REQUIRED) throw new CardDeclinedError();
    return response.json();
  }
}
