/** The options of MiniSearch. The first three are the defaults of VitePress, so that a test can search in the same way. */
export const SEARCH_OPTIONS = {
  fuzzy: 0.2,
  prefix: true,
  boost: { title: 4, text: 2, titles: 1 },
  // VitePress sends the text of this function to the browser, so it can't use anything outside of itself.
  boostDocument: (id: string): number => {
    // Users paste log lines. The other pages contain the same words more often.
    if (id.startsWith('/troubleshooting')) return 2.5;
    if (/^\/(configuration|with-lock|scheduled-jobs|testing|deployment|operations|runbook)#/.test(id)) return 1.5;
    return /^\/(design|reports|changelog)/.test(id) ? 0.5 : 1;
  },
};
