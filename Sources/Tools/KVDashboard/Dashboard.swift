/// The dashboard, a single HTML page. It polls `v1/status` and `metrics`, relative to its own URL.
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
    PollingScript.source,
  ].joined(separator: "\n")

  // After a change to the script or the style, `PageTests` fails and prints the new hash.
  private static let scriptHash = "g1uhlApPFWbjhFLk+0aGdWvT0l54bwd0qJ1Khx4Y9RM="
  private static let styleHash = "6An8o2eeBaxOg33pjPwCfTp7gsEf3Zn1nm0dz5XCv+I="
}
