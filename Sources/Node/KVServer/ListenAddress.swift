internal import Glibc
internal import KVBase
package import KVLoop

/// Resolves a node's listen address and turns failures into error messages with a remedy.
package enum ListenAddress {
  private static let retryMicroseconds: UInt32 = 250_000

  /// Returns the numeric address to listen on. `[::]` stands for all addresses of both families, so
  /// it becomes `0.0.0.0` on a kernel without IPv6.
  package static func numeric(_ address: HostPort) throws(LoopError) -> HostPort {
    do throws(LoopError) {
      return try Listener.numericAddress(of: address)
    } catch {
      guard address.host == "::", error.code == -EAFNOSUPPORT else { throw error }
      return try Listener.numericAddress(of: HostPort(host: "0.0.0.0", port: address.port))
    }
  }

  /// Repeats a failed name lookup for up to `timeout`, because the DNS record of a new container
  /// or machine may appear only after its process has started.
  static func find(
    _ text: String, flag: String = "--listen", timeout: TimeAmount = .zero,
    log: (String) -> Void = { _ in },
    resolve: (HostPort) throws(LoopError) -> HostPort = ListenAddress.numeric
  ) throws(Server.StartError) -> HostPort {
    guard let address = HostPort(parsing: text) else {
      throw Server.StartError("the listen address '\(text)' is not HOST:PORT")
    }
    let deadline = SystemClock.instant() + timeout
    var hasWarned = false
    while true {
      do {
        return try resolve(address)
      } catch {
        guard error.kind == .nameNotFound, SystemClock.instant() < deadline else {
          throw Server.StartError(sentence(error.kind, address, flag) ?? error.description)
        }
      }
      if !hasWarned {
        log("warning: can't resolve the listen host '\(address.host)' yet; retrying for \(timeout)")
      }
      hasWarned = true
      usleep(retryMicroseconds)
    }
  }

  private static func sentence(
    _ kind: LoopError.Kind, _ address: HostPort, _ flag: String
  ) -> String? {
    switch kind {
    case .addressInUse:
      "\(address) is in use by another program, perhaps a node that is still running: stop that "
        + "program, or choose another address with \(flag)"
    case .addressNotAvailable:
      "\(address) is not an address of this machine: choose a local address with \(flag), or "
        + "0.0.0.0:\(address.port) for all local addresses"
    case .permissionDenied:
      "permission denied to listen on \(address): choose a port of 1024 or above with \(flag)"
    case .nameNotFound:
      "can't resolve the listen host '\(address.host)': correct the name, or choose an "
        + "address with \(flag), such as 0.0.0.0:\(address.port)"
    default: nil
    }
  }
}

extension ServerConfiguration {
  /// Returns the numeric address of the HTTP port, if there is one. Throws if it cannot be used.
  package func resolveHTTPAddress(log: (String) -> Void) throws -> HostPort? {
    guard let http else { return nil }
    return try ListenAddress.find(http, flag: "--http", timeout: listenNameTimeout, log: log)
  }
}
