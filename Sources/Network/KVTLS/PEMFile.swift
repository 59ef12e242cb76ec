internal import COpenSSL
internal import Glibc

/// The blocks of a PEM file. Text around the blocks, indentation, any line ending, byte-order marks
/// and UTF-16 are accepted.
package struct PEMFile {
  private struct Block {
    let label: String
    var text: String
  }

  /// The file's role and path, such as `the CA file certs/ca.crt`.
  let name: String
  private var blocks: [Block] = []

  package init(role: String, path: String) throws(TLSError) {
    name = "the \(role) file \(path)"
    // PEM is ASCII, so it needs no decoding. Editors and web pages add other bytes around it.
    let bytes = try Self.contents(of: path, name: name).filter { (1..<0x80).contains($0) }
    let text = String(decoding: bytes, as: UTF8.self)
    var open: Block?
    for line in text.split(whereSeparator: \.isNewline).flatMap(Self.separateMarkers) {
      if line.hasPrefix("-----BEGIN ") {
        guard open == nil else { break }
        open = Block(label: String(line.dropFirst(11).prefix { $0 != "-" }), text: "")
      }
      open?.text += line + "\n"
      if line.hasPrefix("-----END "), let block = open.take() { blocks.append(block) }
    }
    guard open == nil else {
      throw TLSError("\(name) is truncated: a PEM block has no END line; copy the file again")
    }
  }

  /// Trims a line, and splits it if it joins two files of which the first had no final newline.
  private static func separateMarkers(_ line: Substring) -> [String] {
    var line = line.drop(while: \.isWhitespace)
    while line.last?.isWhitespace == true { line.removeLast() }
    guard line.hasPrefix("-----END "), let next = line.firstRange(of: "-----BEGIN ") else {
      return line.isEmpty ? [] : [String(line)]
    }
    return [String(line[..<next.lowerBound]), String(line[next.lowerBound...])]
  }

  private static func contents(of path: String, name: String) throws(TLSError) -> [UInt8] {
    func failure() -> TLSError {
      let reason = unsafe String(cString: strerror(errno))
      return TLSError("can't read \(name): \(reason); check the path and the permissions")
    }
    // Without O_NONBLOCK, opening a named pipe would block.
    let descriptor = unsafe open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK)
    guard descriptor >= 0 else { throw failure() }
    defer { close(descriptor) }
    var status = stat()
    guard unsafe fstat(descriptor, &status) == 0 else { throw failure() }
    guard status.st_mode & S_IFMT == S_IFREG, status.st_size <= TLSLimits.pemFileBytes else {
      throw TLSError(
        "\(name) is not a regular file of at most \(TLSLimits.pemFileBytes) bytes; use a PEM file")
    }
    var bytes = [UInt8](repeating: 0, count: Int(status.st_size))
    var filled = 0
    while filled < bytes.count {
      let count = unsafe bytes[filled...].withUnsafeMutableBytes {
        unsafe read(descriptor, $0.baseAddress, $0.count)
      }
      if count == 0 { break }
      guard count > 0 || errno == EINTR else { throw failure() }
      filled += max(0, count)
    }
    return Array(bytes[..<filled])
  }

  /// Returns all certificates in file order. There is at least one.
  package func certificates() throws(TLSError) -> [X509Certificate] {
    var found: [X509Certificate] = []
    for block in blocks where block.label.hasSuffix("CERTIFICATE") {
      let raw = try unsafe parse(block) { unsafe PEM_read_bio_X509_AUX($0, nil, Self.refuse, nil) }
      found.append(unsafe X509Certificate(owning: raw))
    }
    guard !found.isEmpty else { throw missing("certificate", converter: "x509") }
    return found
  }

  /// Returns the first private key, which the caller must free.
  package func privateKey() throws(TLSError) -> OpaquePointer {
    guard let block = blocks.first(where: { $0.label.hasSuffix("PRIVATE KEY") }) else {
      throw missing("private key", converter: "pkey")
    }
    guard !block.label.hasPrefix("ENCRYPTED"), !block.text.contains(",ENCRYPTED") else {
      throw TLSError("\(name) is encrypted; remove the passphrase with `openssl pkey`")
    }
    return try unsafe parse(block) { unsafe PEM_read_bio_PrivateKey($0, nil, Self.refuse, nil) }
  }

  /// Replaces OpenSSL's default passphrase callback, which prompts on the terminal.
  private static var refuse:
    @convention(c) (UnsafeMutablePointer<CChar>?, Int32, Int32, UnsafeMutableRawPointer?) -> Int32
  {
    { _, _, _, _ in -1 }
  }

  private func parse(
    _ block: Block, with read: (OpaquePointer) -> OpaquePointer?
  ) throws(TLSError) -> OpaquePointer {
    let parsed = unsafe block.text.withCString { text -> OpaquePointer? in
      guard let bio = unsafe BIO_new_mem_buf(text, -1) else { return nil }
      defer { unsafe BIO_free(bio) }
      return unsafe read(bio)
    }
    guard let parsed = unsafe parsed else {
      throw TLSError(
        "\(name) has a damaged or unsupported \(block.label) block (\(OpenSSL.takeError().text));"
          + " copy the file again")
    }
    return unsafe parsed
  }

  private func missing(_ kind: String, converter: String) -> TLSError {
    guard let other = blocks.first else {
      return TLSError(
        "\(name) contains no PEM \(kind); if it is in DER format, convert it with"
          + " `openssl \(converter) -inform der`")
    }
    return TLSError("\(name) contains no \(kind), but a \(other.label) block; check the path")
  }
}
