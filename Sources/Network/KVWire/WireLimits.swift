/// The limits of single fields of the protocol.
package enum WireLimits {
  /// Number of recent process starts that a node lists in HELLO for rollback detection. If a peer
  /// last saw an older start, it can check only that the node's log has not become shorter.
  package static var rememberedStarts: Int { 64 }
  /// Maximum bytes of an error message on the wire. A longer message is truncated.
  package static var errorMessageBytes: Int { 1024 }
  /// Maximum number of unresolved differences listed in a repair reply. The rest are only counted.
  package static var undecidedRecords: Int { 64 }
}
