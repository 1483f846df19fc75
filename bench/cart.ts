export const ARTICLES = 10;
export const CART_SIZE = 3;

/** Returns the keys of random articles. */
export function pickCart(shop: string): string[] {
  const keys = new Set<string>();
  while (keys.size < CART_SIZE) keys.add(`${shop}:${Math.floor(Math.random() * ARTICLES)}`);
  return [...keys];
}
