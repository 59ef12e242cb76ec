import KVBase
import KVCommandLine
import KVNodeContract
import KVServer
import KVWire

/// The flags of `kvnode` for TLS, authentication and the audit log.
enum NodeSecurityFlags {
  static let insecure = Flag(
    "insecure",
    "permit plaintext beyond loopback, and the TLS mode require without authentication. Anyone who"
      + " reaches the node can then read and change all data")

  static let flags =
    SecurityFlags.node + [
      Flag(
        "tls-mode", value: "MODE",
        "require: use only TLS, and demand credentials; prefer: also accept plaintext; accept: also"
          + " connect to other nodes in plaintext. A running cluster moves to TLS through accept,"
          + " prefer and require (default: require if the node has certificates)"),
      insecure,
      Flag(
        "token-file", value: "FILE",
        "file with an admin's token, which --join needs if the cluster requires authentication and"
          + " this node does not connect with TLS"),
      Flag(
        "audit-log", value: "FILE",
        "append administrative actions and denials to FILE as JSON lines (default: log them to"
          + " standard error)"),
    ]

  /// Sets the paths and the mode, without reading any file.
  static func apply(_ settings: Settings, to configuration: inout ServerConfiguration)
    throws(UsageError)
  {
    configuration.auditFile = settings.text("audit-log")
    configuration.node.security.isInsecure = settings.isOn(insecure.name)
    let modes: [TLSMode] = [.accept, .prefer, .require]
    let mode = try settings.choice("tls-mode", modes.map { ("\($0)", $0) })
    configuration.tlsFiles = try SecurityFlags.tlsFiles(settings, node: configuration.node.node)
    if configuration.tlsFiles != nil {
      configuration.node.security.mode = mode ?? .require
    } else if let mode {
      throw UsageError(
        "--tls-mode \(mode) needs certificates: add --certs-dir, or --ca-file, --cert-file and"
          + " --key-file")
    }
  }
}
