import KVCommandLine
import KVLoop
import KVServer
internal import KVText

/// `kvnode config --check`, which finds unsafe settings while the previous build still runs.
enum StartCheck {
  static let flag = Flag(
    "check", isSetting: false,
    "instead of showing the settings, read the certificates, and exit with 1 if a start would be"
      + " refused as unsafe. The node may be running")

  static func run(_ settings: Settings) throws(UsageError) {
    var configuration = try NodeSettings.configuration(settings, version: ToolVersion.current)
    let frontEnds = try FrontEndSettings(settings)
    let ports: [(name: String, address: String?)] =
      [("HTTP", configuration.http), ("Redis", frontEnds.redis)]
      + frontEnds.etcd.map { ("etcd", "\($0.address)") }
    do {
      try configuration.loadCertificates(log: Console.err)
      for case (let name, let address?) in ports {
        try PlaintextRule(configuration).check("the \(name) port", on: numeric(address))
      }
      guard try Server.checkSafety(configuration, listen: numeric(configuration.listen)) else {
        throw UsageError(
          "can't read the cluster's settings from \(configuration.dataDirectory.escaped), so"
            + " authentication and --peers are unchecked: repeat the check as the node's user"
            + " while the node is stopped")
      }
    } catch {
      Console.reportError("kvnode", "\(error)")
      ExitCode.other.exit()
    }
    Console.out("no unsafe settings found\n")
  }

  /// Resolves the host without binding the port, which the running node may hold.
  private static func numeric(_ text: String) throws -> HostPort {
    guard let address = HostPort(parsing: text) else {
      throw UsageError("the address '\(text)' is not HOST:PORT")
    }
    let host = try ListenAddress.numeric(HostPort(host: address.host, port: 0)).host
    return HostPort(host: host, port: address.port)
  }
}
