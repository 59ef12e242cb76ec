/// The dashboard, a single HTML page. It polls `v1/status` and `v1/activity` by relative URLs.
package enum Dashboard {
  package static let page = """
    <!doctype html>
    <html lang="en">
    <meta charset="utf-8">
    <meta name="viewport" content="width=device-width, initial-scale=1">
    <title>kvstore</title>
    <link rel="icon" href="data:,">
    <style>\(style)</style>
    \(PageMarkup.html)
    <script>\(script)</script>
    </html>

    """

  /// Allows only the page's own script and style, and requests to the node. Trusted Types make the
  /// browser refuse to parse any string as HTML.
  package static let contentSecurityPolicy = [
    "default-src 'none'", "script-src 'sha256-\(scriptHash)'", "style-src 'sha256-\(styleHash)'",
    "connect-src 'self'", "img-src data:", "base-uri 'none'", "form-action 'none'",
    "frame-ancestors 'none'", "require-trusted-types-for 'script'", "trusted-types 'none'",
  ].joined(separator: "; ")

  private static let style = PageStyle.css
  private static let script = [
    ElementsScript.source, TablesScript.source, RingScript.source, ChartsScript.source,
    UsageScript.source, PollingScript.source,
  ].joined(separator: "\n")

  // After a change to the script or the style, `PageTests` fails and prints the new hash.
  private static let scriptHash = "SciQB9DKCH5lEuWHNvBLr2I1087/ta5RGrP/KoNGCUU="
  private static let styleHash = "SkkmM4oYF/6BmOCHujgaC/9cG142Q1VtVsEvhGYoIks="
}
