/// Writes metrics in the Prometheus text format, version 0.0.4. Names get the prefix `kv_`.
package struct MetricsWriter: Sendable {
  package typealias Labels = [(name: String, value: String)]

  package enum Kind: String, Sendable {
    case counter, gauge, histogram
  }

  package private(set) var text = ""
  private var family = ""

  package init() {}

  /// Starts a metric. Its samples follow.
  package mutating func begin(_ name: String, _ kind: Kind, _ help: String) {
    family = "kv_" + name
    text += "# HELP \(family) \(help)\n# TYPE \(family) \(kind.rawValue)\n"
  }

  package mutating func sample(_ value: some Numeric, _ labels: Labels = []) {
    line("", labels, "\(value)")
  }

  /// Writes a metric that has one sample.
  package mutating func single(_ name: String, _ kind: Kind, _ help: String, _ value: some Numeric)
  {
    begin(name, kind, help)
    sample(value)
  }

  /// Writes the buckets, the sum and the count of a histogram, in seconds.
  package mutating func sample(_ histogram: LatencyHistogram, _ labels: Labels = []) {
    var total: UInt64 = 0
    for (at, count) in histogram.counts.enumerated() {
      total += count
      let bound = LatencyHistogram.bound(of: at).map { "\(Double($0) / 1e9)" } ?? "+Inf"
      line("_bucket", labels + [("le", bound)], "\(total)")
    }
    line("_sum", labels, "\(Double(histogram.nanoseconds) / 1e9)")
    line("_count", labels, "\(total)")
  }

  private mutating func line(_ suffix: String, _ labels: Labels, _ value: String) {
    let pairs = labels.map { "\($0.name)=\"\(Self.escaped($0.value))\"" }.joined(separator: ",")
    text += family + suffix + (pairs.isEmpty ? "" : "{\(pairs)}") + " \(value)\n"
  }

  private static func escaped(_ value: String) -> String {
    var text = ""
    for scalar in value.unicodeScalars {
      switch scalar {
      case "\\": text += "\\\\"
      case "\"": text += "\\\""
      case "\n": text += "\\n"
      default: text.unicodeScalars.append(scalar)
      }
    }
    return text
  }
}
