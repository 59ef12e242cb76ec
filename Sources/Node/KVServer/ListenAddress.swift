internal import KVBase
internal import KVLoop

/// Resolves a node's listen address and turns failures into error messages with a remedy.
enum ListenAddress {
  static func find(_ text: String) throws(Server.StartError) -> HostPort {
    guard let address = HostPort(parsing: text) else {
      throw Server.StartError("the listen address '\(text)' is not HOST:PORT")
    }
    do {
      return try Listener.numericAddress(of: address)
    } catch {
      throw Server.StartError(sentence(error.kind, address) ?? error.description)
    }
  }

  private static func sentence(_ kind: LoopError.Kind, _ address: HostPort) -> String? {
    switch kind {
    case .addressInUse:
      "\(address) is in use by another program, perhaps a node that is still running: stop that "
        + "program, or choose another address with --listen"
    case .addressNotAvailable:
      "\(address) is not an address of this machine: choose a local address with --listen, or "
        + "0.0.0.0:\(address.port) for all local addresses"
    case .permissionDenied:
      "permission denied to listen on \(address): choose a port of 1024 or above with --listen"
    case .nameNotFound:
      "can't resolve the listen host '\(address.host)': correct the name, or choose an "
        + "address with --listen, such as 0.0.0.0:\(address.port)"
    default: nil
    }
  }
}
