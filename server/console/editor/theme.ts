// The editor's look. The colours are the variables of assets/layout.css, which follow the theme also inside a shadow root.
import { HighlightStyle, syntaxHighlighting } from "@codemirror/language";
import { EditorView } from "@codemirror/view";
import { tags } from "@lezer/highlight";

const syntax = HighlightStyle.define([
  { tag: tags.propertyName, color: "var(--accent)" },
  { tag: tags.string, color: "var(--good-ink)" },
  { tag: [tags.labelName, tags.typeName, tags.keyword, tags.meta], color: "var(--warn-ink)" },
  { tag: tags.comment, color: "var(--muted)", fontStyle: "italic" },
  { tag: tags.punctuation, color: "var(--muted)" },
]);

const tint = (colour: string, percent: number) => `color-mix(in srgb, var(${colour}) ${percent}%, transparent)`;
const prose = "400 .8rem/1.5 Inter, system-ui, sans-serif";
const control = { border: "1px solid var(--edge)", borderRadius: "5px", font: "inherit", color: "inherit", background: "var(--card)" };

const parts = EditorView.theme({
  "&": { height: "100%", borderRadius: "inherit" },
  "&.cm-focused": { outline: "none" },
  ".cm-scroller": { font: "inherit", borderRadius: "inherit" },
  ".cm-content": { padding: ".5rem 0" },
  ".cm-cursor": { borderLeftColor: "var(--text)" },
  ".cm-activeLine": { background: tint("--muted", 7) },
  ".cm-selectionBackground, &.cm-focused > .cm-scroller > .cm-selectionLayer .cm-selectionBackground": { background: tint("--accent", 25) },
  "&.cm-focused .cm-matchingBracket, .cm-searchMatch": { background: tint("--warn-ink", 22) },
  ".cm-gutters": { border: "none", color: "var(--muted)", background: "var(--inset)" },
  ".cm-lineNumbers .cm-gutterElement": { padding: "0 0 0 .6rem" },

  ".cm-panels": { borderColor: "var(--line)", font: prose, color: "inherit", background: "var(--inset)" },
  ".cm-panels-bottom": { borderRadius: "0 0 7px 7px" },
  ".cm-textfield, .cm-button, .cm-button:active": control,
  ".cm-panel.cm-search [name=close]": { color: "inherit" },

  ".cm-tooltip": { border: "1px solid var(--edge)", borderRadius: "7px", background: "var(--card)", boxShadow: "0 8px 30px #0003" },
  ".cm-tooltip.cm-tooltip-autocomplete > ul": { minWidth: "13rem", maxHeight: "14rem", borderRadius: "inherit", font: "inherit" },
  ".cm-tooltip.cm-tooltip-autocomplete > ul > li": { padding: ".2rem .6rem" },
  ".cm-tooltip-autocomplete ul li[aria-selected]": { color: "var(--accent)", background: "var(--accent-wash)" },
  ".cm-completionMatchedText": { fontWeight: "700", textDecoration: "none" },
  ".cm-completionDetail": { font: prose, color: "var(--muted)" },
  ".cm-tooltip.cm-completionInfo": { padding: ".4rem .7rem", font: prose },
  // Without room beside the list, CodeMirror would lay the description over the other suggestions.
  ".cm-completionInfo-left-narrow, .cm-completionInfo-right-narrow": { inset: "100% auto auto 0 !important", width: "100% !important" },
  ".cm-diagnostic": { maxWidth: "min(34rem, 80vw)", margin: "0", padding: ".4rem .7rem", border: "none", font: prose },

  // CodeMirror draws these two with data: images, which the content security policy forbids.
  ".cm-lintRange-error": { background: tint("--bad-ink", 12), textDecoration: "underline wavy var(--bad-ink)", textDecorationSkipInk: "none" },
  ".cm-lint-marker-error": {
    content: "normal",
    width: ".6em",
    height: ".6em",
    margin: ".35em .2em",
    borderRadius: "50%",
    background: "var(--bad-ink)",
  },
});

export const theme = [parts, syntaxHighlighting(syntax)];
