"""A web page as an SVG drawing, from the layout that Chromium computes for it.

An SVG that embedded the HTML would be laid out again at the size of the image, as if on a phone.
"""

from html import escape
from typing import Any

from tests.support.browser import Page

FAMILY = "system-ui, 'DejaVu Sans', Verdana, sans-serif"
READ_LAYOUT = r"""
(() => {
  const boxes = [], texts = [], drawings = [];
  const addBox = (x, y, width, height, fill, rx = 0) => {
    if (width && height && fill !== "rgba(0, 0, 0, 0)") boxes.push({x, y, width, height, fill, rx});
  };
  // Not every SVG viewer knows the notation of a mixed colour.
  const legacyColor = color => color.replace(/color\(srgb (\S+) (\S+) (\S+) \/ (\S+)\)/,
    (_, r, g, b, alpha) => `rgba(${[r, g, b].map(share => Math.round(255 * share))},${alpha})`);
  const addLines = (node, style) => {
    let line;
    // A line can also break after a hyphen.
    for (const word of node.data.matchAll(/[^\s-]+-?|-/g)) {
      const range = new Range();
      range.setStart(node, word.index);
      range.setEnd(node, word.index + word[0].length);
      const {x, y, right, height} = range.getBoundingClientRect();
      if (line?.top !== y) texts.push(line = {x, top: y, y: y + 0.8 * height, start: word.index, style});
      line.text = node.data.slice(line.start, word.index + word[0].length);
      line.width = right - line.x;
    }
  };
  const addDrawing = (svg, box) => {
    const copy = svg.cloneNode(true), copies = copy.querySelectorAll("rect, path, line, text");
    svg.querySelectorAll("rect, path, line, text").forEach((shape, index) => {
      for (const name of ["fill", "stroke", "stroke-width", "font-size", "text-anchor"])
        copies[index].setAttribute(name, getComputedStyle(shape).getPropertyValue(name).replaceAll('"', ""));
    });
    for (const [name, value] of Object.entries(box)) copy.setAttribute(name, value.toFixed(1));
    drawings.push(copy.outerHTML);
  };
  for (const element of document.querySelectorAll("body, body *")) {
    if (!element.checkVisibility() || element.ownerSVGElement) continue;
    const css = getComputedStyle(element), {x, y, width, height} = element.getBoundingClientRect();
    const [top, right, bottom, left] = ["Top", "Right", "Bottom", "Left"].map(
      side => parseFloat(css[`border${side}Width`]));
    addBox(x, y, width, height, legacyColor(css.backgroundColor), parseFloat(css.borderTopLeftRadius));
    addBox(x, y, width, top, css.borderTopColor);
    addBox(x + width - right, y, right, height, css.borderRightColor);
    addBox(x, y + height - bottom, width, bottom, css.borderBottomColor);
    addBox(x, y, left, height, css.borderLeftColor);
    if (element instanceof SVGElement) addDrawing(element, {x, y, width, height});
    const style = `fill:${css.color};font-size:${css.fontSize};font-weight:${css.fontWeight};`
      + `text-decoration:${css.textDecorationLine}`;
    for (const node of element.childNodes) if (node instanceof Text) addLines(node, style);
  }
  const {width, height} = document.body.getBoundingClientRect();
  return {boxes, texts, drawings, width, height};
})()
"""
"""Lists the backgrounds, the borders, the lines of text and the inline SVGs, with their positions."""


def page_as_svg(page: Page, url: str, width: int) -> str:
    """Load a page in a window of this width, and draw its text, backgrounds and borders."""
    page.open(url, width, "light")
    layout = page.value(READ_LAYOUT)
    size = f"{layout['width']:.0f} {layout['height']:.0f}"
    elements = [
        f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {size}" font-family="{FAMILY}">',
        *map(_box, layout["boxes"]),
        *map(_text, layout["texts"]),
        *layout["drawings"],
        "</svg>\n",
    ]
    return "\n".join(elements)


def _box(box: dict[str, Any]) -> str:
    position = " ".join(f'{name}="{box[name]:.1f}"' for name in ("x", "y", "width", "height", "rx"))
    return f'<rect {position} fill="{box["fill"]}"/>'


def _text(line: dict[str, Any]) -> str:
    # The fixed length keeps the columns apart in any font.
    position = f'x="{line["x"]:.1f}" y="{line["y"]:.1f}" textLength="{line["width"]:.1f}"'
    content = escape(" ".join(line["text"].split()))
    return f'<text {position} lengthAdjust="spacingAndGlyphs" style="{line["style"]}">{content}</text>'
