// The SVG elements that the benchmark's plots share.

export const WIDTH = 860;

export function text(x: number, y: number, content: string, attributes = ''): string {
  const escaped = content.replaceAll('&', '&amp;').replaceAll('<', '&lt;').replaceAll('>', '&gt;');
  return `<text x="${x}" y="${y}"${attributes}>${escaped}</text>`;
}

/** A white page with a title above the given elements. */
export function svgDocument(title: string, height: number, elements: readonly string[]): string {
  return [
    `<svg xmlns="http://www.w3.org/2000/svg" width="${WIDTH}" height="${height}" font-family="sans-serif" font-size="12">`,
    `<rect width="${WIDTH}" height="${height}" fill="white"/>`,
    text(16, 24, title, ' font-size="15"'),
    ...elements,
    '</svg>\n',
  ].join('\n');
}
