/** What a status means if the server gives no reason of its own. */
export type StatusReasons = Readonly<Record<number, string>>;

const REASONS: StatusReasons = {
  401: 'you are not signed in',
  503: 'the store is unavailable; check its nodes and try again',
};
/** The default messages of Nest and of the dashboard, which say no more than the status. */
const DEFAULT_MESSAGE = /^(?:Unauthorized|Forbidden|Forbidden resource|Cannot POST .*|The store is unavailable\..*)$/;
const MAX_LENGTH = 300;

/** Returns the end of a sentence. A guard, a CSRF check or a proxy can have refused the request for its own reason. */
export async function explainFailure(response: Response, reasons: StatusReasons): Promise<string> {
  const { status, type } = response;
  if (type === 'opaqueredirect') return 'the server has redirected it, perhaps because you are not signed in';
  const answer = `the server responded with ${status}`;
  const message = (await readMessage(response).catch(() => '')).trim().replace(/\.$/, '');
  if (message === '' || DEFAULT_MESSAGE.test(message)) return reasons[status] ?? REASONS[status] ?? answer;
  return `${answer}, "${message.length > MAX_LENGTH ? `${message.slice(0, MAX_LENGTH)}…` : message}"`;
}

async function readMessage(response: Response): Promise<string> {
  const text = await response.text();
  // Express sends plain text as `text/html` too, so only the content shows an error page.
  if (!response.headers.get('content-type')?.includes('json')) return /^\s*</.test(text) ? '' : text;
  const { message, detail, error } = JSON.parse(text) as Record<string, unknown>;
  return [message, detail, error].flat().find((each) => typeof each === 'string') ?? '';
}
