/** The options of MiniSearch. The first three are the defaults of VitePress, so that a test can search in the same way. */
export const SEARCH_OPTIONS = {
  fuzzy: 0.2,
  prefix: true,
  boost: { title: 4, text: 2, titles: 1 },
  // Users paste log lines. The other pages contain the same words more often.
  boostDocument: (id: string): number => (id.startsWith('/troubleshooting') ? 4 : 1),
};
