/// A malformed address. The description is the end of a sentence whose subject is the address.
package struct AddressError: Error, Hashable, Sendable, CustomStringConvertible {
  package let description: String
  package init(_ description: String) { self.description = description }
}

/// A host and port, written as `host:port`, or as `[::1]:7401` for IPv6.
package struct HostPort: Hashable, Sendable, CustomStringConvertible {
  package let host: String
  package let port: UInt16

  package init(host: String, port: UInt16) {
    self.host = host
    self.port = port
  }

  /// Returns `nil` if `text` is malformed. See `init(validating:)`.
  package init?(parsing text: String) { try? self.init(validating: text) }

  /// Parses an address. Port 0 is accepted, because a listener uses it to request any free port.
  package init(validating text: String) throws(AddressError) {
    guard !text.utf8.contains(UInt8(ascii: "/")) else {
      throw AddressError("is a URL or a path: write HOST:PORT without a scheme or a slash")
    }
    guard !text.utf8.contains(where: { $0 <= 0x20 || $0 == 0x7F || $0 == UInt8(ascii: "=") }) else {
      throw AddressError("contains a space, a control character or '=': write one HOST:PORT")
    }
    guard let colon = text.lastIndex(of: ":"), !text.hasSuffix("]") else {
      throw AddressError(
        UInt16(text) == nil
          ? "has no port: write HOST:PORT, such as \(text.isEmpty ? "127.0.0.1" : text):7401"
          : "has no host: write HOST:PORT, such as 127.0.0.1:\(text)")
    }
    let written = text[..<colon]
    let digits = text[colon...].dropFirst()
    let isBracketed = written.hasPrefix("[") && written.hasSuffix("]")
    let host = isBracketed ? written.dropFirst().dropLast() : written
    guard !host.isEmpty else {
      throw AddressError(
        "has no host: write HOST:PORT, such as 127.0.0.1:\(digits), or 0.0.0.0:\(digits) to listen"
          + " on every address of this machine")
    }
    guard !host.contains(where: { $0 == "[" || $0 == "]" || $0 == ":" && !isBracketed }) else {
      throw AddressError(
        "has more than one colon or an unmatched bracket: write HOST:PORT, with an IPv6 address in"
          + " brackets, such as [::1]:7401")
    }
    guard !digits.isEmpty else {
      throw AddressError("has no port: write HOST:PORT, such as \(written):7401")
    }
    guard digits.first?.isNumber == true, let port = UInt16(digits) else {
      throw AddressError("has the invalid port '\(digits)': a port is a number from 1 to 65535")
    }
    self.init(host: String(host), port: port)
  }

  package var description: String { host.contains(":") ? "[\(host)]:\(port)" : "\(host):\(port)" }
}
