package import KVBase

/// What a command shows of the cluster, for a person or a program.
package protocol ClusterListing {
  /// `width`: at which sentences are wrapped.
  func text(width: Int) -> String
  func json() -> JSON
}

extension ClusterStatus: ClusterListing {}
extension EndpointStatus: ClusterListing {}

extension TextLayout {
  /// Each on lines of its own.
  package static func sentences(_ sentences: [String], width: Int) -> String {
    sentences.flatMap { wrapped($0, width: width) }.map { $0 + "\n" }.joined()
  }
}

extension [NodeID] {
  /// `n1, n2`; `-` where there are none.
  package var listed: String { isEmpty ? "-" : map { "\($0)" }.joined(separator: ", ") }
  package var json: JSON { .array(map(\.json)) }
}

extension NodeID {
  package var json: JSON { .unsigned(UInt64(rawValue)) }
}

extension GroupID {
  /// The number of its partition, or `meta`: as commands take it.
  package var label: String { partition.map { "\($0.rawValue)" } ?? "meta" }
  var partitionJSON: JSON { partition.map { .unsigned(UInt64($0.rawValue)) } ?? .null }
}
