internal import KVCurl

/// The URL to which a node posts spans.
package struct CollectorURL: Sendable {
  let text: String

  /// Appends the path for traces to a base URL, unless it is already there. Returns `nil` unless
  /// `base` is an http or https URL without a query or a fragment.
  package init?(base: String) {
    let path = "/v1/traces"
    let lowercased = base.lowercased()
    guard let scheme = ["http://", "https://"].first(where: lowercased.hasPrefix),
      let hostStart = base.dropFirst(scheme.count).first, hostStart != "/",
      !base.utf8.contains(where: { $0 <= 0x20 || "?#".utf8.contains($0) }),
      URLParts(base) != nil
    else { return nil }
    var base = base
    while base.hasSuffix("/") { base.removeLast() }
    text = base.hasSuffix(path) ? base : base + path
  }
}
