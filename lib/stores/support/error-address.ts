/** In the errors of sockets and of DNS, in the redirections of Redis, and in the errors of gRPC. */
const ADDRESS = /\b((?:connect|getaddrinfo|query[A-Z]\w{0,9}) E[A-Z_]+ |^(?:MOVED|ASK|REDIRECT) |dns:).*/;

/** Returns the text of a client or a server up to the address in it. Users choose that, so it can contain any word. */
export function withoutAddress(text: string): string {
  return text.replace(ADDRESS, '$1');
}
