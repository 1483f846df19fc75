/// <reference types="vitepress/client" />
import mermaidUrl from '@mermaid-js/tiny/dist/mermaid.tiny.js?url';
import { useData } from 'vitepress';
import { defineComponent, h, onMounted, ref, watch } from 'vue';

interface Mermaid {
  initialize(config: object): void;
  render(id: string, code: string): Promise<{ svg: string }>;
}

let diagrams = 0;
let loading: Promise<Mermaid> | undefined;

/** Loads Mermaid as a finished script, because bundling it takes longer than building all pages. */
function loadMermaid(): Promise<Mermaid> {
  return new Promise((resolve, reject) => {
    const onload = (): void => resolve(Reflect.get(window, 'mermaid'));
    document.head.append(Object.assign(document.createElement('script'), { src: mermaidUrl, onload, onerror: reject }));
  });
}

/** Draws a Mermaid diagram in the browser, with the colors of the light or the dark theme. */
export const MermaidDiagram = defineComponent({
  props: { code: { type: String, required: true } },
  setup(props) {
    const { isDark } = useData();
    const svg = ref('');
    const draw = async (): Promise<void> => {
      const mermaid = await (loading ??= loadMermaid());
      mermaid.initialize({ startOnLoad: false, theme: isDark.value ? 'dark' : 'default' });
      svg.value = (await mermaid.render(`diagram-${++diagrams}`, decodeURIComponent(props.code))).svg;
    };
    onMounted(draw);
    watch(isDark, draw);
    return () => h('div', { innerHTML: svg.value });
  },
});
