internal import Glibc
package import KVBase
internal import KVCommand
package import KVTLS

/// Finds the files of a node or a user in a directory that `kvctl certs` has written.
package struct CertificateFiles {
  private static let userPrefix = "user-"
  private static let certificateSuffix = ".crt"

  private let directory: String

  package init(directory: String) { self.directory = directory }

  package func files(ofNode node: NodeID) -> TLSFiles { files(named: "node-\(node.rawValue)") }

  /// Returns only the CA file if `user` is `nil`.
  package func files(ofUser user: String?) -> TLSFiles {
    files(named: user.map { Self.userPrefix + $0 })
  }

  private func files(named name: String?) -> TLSFiles {
    let base = directory.isEmpty || directory.hasSuffix("/") ? directory : directory + "/"
    return TLSFiles(
      authority: base + "ca.crt", certificate: name.map { base + $0 + Self.certificateSuffix },
      key: name.map { base + $0 + ".key" })
  }

  /// Returns the only user with a certificate, `admin` if there are several, or `nil` if there is
  /// none.
  package func defaultUser() throws(KVError) -> String? {
    let users = try names()
      .filter { $0.hasPrefix(Self.userPrefix) && $0.hasSuffix(Self.certificateSuffix) }
      .map { String($0.dropFirst(Self.userPrefix.count).dropLast(Self.certificateSuffix.count)) }
    guard users.count > 1 else { return users.first }
    guard users.contains(Role.admin) else {
      throw KVError(
        .rejected, .invalidArgument,
        "several user certificates in \(directory) (\(users.sorted().joined(separator: ", ")));"
          + " choose the user (in kvctl, with --user NAME)")
    }
    return Role.admin
  }

  private func names() throws(KVError) -> [String] {
    guard let stream = unsafe opendir(directory) else {
      let cause = unsafe String(cString: strerror(errno))
      throw KVError(
        .rejected, .invalidArgument,
        "cannot read the certificate directory \(directory): \(cause); check the path, or create"
          + " the directory with 'kvctl certs init'")
    }
    defer { unsafe closedir(stream) }
    var names: [String] = []
    while let entry = unsafe readdir(stream) {
      // An entry can be shorter than `dirent`, so the name is read in place.
      let start = unsafe UnsafeRawPointer(entry) + (MemoryLayout.offset(of: \dirent.d_name) ?? 0)
      names.append(unsafe String(cString: start.assumingMemoryBound(to: CChar.self)))
    }
    return names
  }
}
