package import KVBase
package import KVCommand

/// How a node uses TLS. The cases are the steps from plaintext to TLS, in order.
package enum TLSMode: UInt8, Sendable, CaseIterable {
  /// The node has no certificate.
  case off = 0
  /// The node accepts TLS and plaintext, and connects to other nodes in plaintext.
  case accept = 1
  /// The node accepts TLS and plaintext, and connects to other nodes with TLS.
  case prefer = 2
  /// The node uses only TLS.
  case require = 3
}

/// The body of an access request, as a u8.
package enum AccessQuery: UInt8, Sendable, CaseIterable {
  /// Asks for the caller's own user and roles.
  case caller = 0
  /// Asks for all users and roles.
  case everyone = 1
}

/// The reply to an `AccessQuery`, from the responding node's copy of the access table.
package struct AccessReport: Hashable, Sendable {
  /// The epoch of the cluster map that the table belongs to.
  package var epoch: Epoch
  package var mode: TLSMode
  /// The caller's user name, `kvnode-ID` for a node, or empty if the caller is not authenticated.
  package var caller: String
  /// The users and roles that the query asks for.
  package var table: AccessTable
  /// Whether a crash could still return the node to an older table. Always false for a client below
  /// protocol 12.
  package var isSaving: Bool = false

  private static var savingBit: UInt8 { 0x80 }

  package init(epoch: Epoch, mode: TLSMode, caller: String, table: AccessTable) {
    self.epoch = epoch
    self.mode = mode
    self.caller = caller
    self.table = table
  }

  /// Encoding: u64 epoch, u8 TLS mode (plus 0x80 for `isSaving`), caller (u16 length, bytes),
  /// `AccessTable`.
  func encode(into writer: inout ByteWriter) {
    writer.append(epoch.rawValue)
    writer.append(mode.rawValue | (isSaving ? Self.savingBit : 0))
    writer.append(short: caller)
    table.encode(into: &writer)
  }

  init(from reader: inout ByteReader) throws(WireError) {
    epoch = Epoch(try reader.read(UInt64.self))
    let raw: UInt8 = try reader.read()
    guard let mode = TLSMode(rawValue: raw & ~Self.savingBit) else {
      throw .unknownValue(what: "TLS mode", value: UInt64(raw))
    }
    self.mode = mode
    isSaving = raw & Self.savingBit != 0
    caller = try reader.readText(limit: AccessLimits.nameBytes, what: "user name")
    table = try AccessTable(from: &reader)
  }
}
