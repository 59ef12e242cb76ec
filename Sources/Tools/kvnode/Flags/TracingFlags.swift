import KVBase
import KVClient
import KVCommandLine
import KVServer
import KVTracing

/// The flags of the slow-request log and of traces.
enum TracingFlags {
  static let flags: [Flag] = [
    Flag(
      "slow-request", value: "TIME", default: "500ms",
      "log requests that take at least this long, with the time of each stage, at most one per"
        + " second; 0 disables the log"),
    Flag(
      "otlp-endpoint", value: "URL",
      "send the spans of sampled requests to this OTLP/HTTP collector, such as"
        + " http://127.0.0.1:4318; /v1/traces is appended"),
    Flag(
      "trace-sample", value: "RATIO", default: "0",
      "share of the requests without a traceparent that are traced, from 0 to 1; a request with a"
        + " traceparent is traced if its sampled flag is set"),
  ]

  static func settings(_ settings: Settings) throws(UsageError) -> TracingSettings {
    var tracing = TracingSettings()
    let slow = try settings.duration("slow-request", allowsZero: true)
    tracing.slowThreshold = slow == .zero ? nil : slow.map { TimeAmount($0) }
    // An empty variable or config line counts as absent, so that a template can leave it open.
    if let base = settings.text("otlp-endpoint"), !base.isEmpty {
      guard let url = CollectorURL(base: base) else {
        // The value is not repeated, because it may contain a password.
        throw UsageError(
          "invalid value for --otlp-endpoint: expected an http or https URL without a query, such"
            + " as http://127.0.0.1:4318")
      }
      tracing.collector = url
    }
    guard let ratio = Double(Settings.trim((settings.text("trace-sample") ?? "0")[...])),
      (0...1).contains(ratio)
    else { throw settings.invalidValue("trace-sample", "a number from 0 to 1, such as 0.01") }
    guard ratio == 0 || tracing.collector != nil else {
      throw UsageError("--trace-sample needs a collector: set --otlp-endpoint")
    }
    tracing.sampleRatio = ratio
    return tracing
  }

  /// Hides the user and the password of a URL. A collector's token can be in either.
  static func withoutCredentials(_ url: String) -> String {
    guard let end = url.lastIndex(of: "@") else { return url }
    return url.prefix { $0 != "/" } + "//***" + url[end...]
  }
}
