internal import COpenSSL
internal import KVTLS

/// A private key with its public key.
@safe final class PrivateKey {
  let handle: OpaquePointer

  private init(owning handle: OpaquePointer) { unsafe self.handle = handle }
  deinit { unsafe EVP_PKEY_free(handle) }

  /// Generates an ECDSA key on the curve P-256.
  static func generate() throws(CertificateError) -> PrivateKey {
    guard let handle = unsafe kv_ec_generate("P-256") else {
      throw .openSSL("cannot generate a key")
    }
    return unsafe PrivateKey(owning: handle)
  }

  static func read(_ path: String) throws(TLSError) -> PrivateKey {
    try unsafe PrivateKey(owning: PEMFile(role: "key", path: path).privateKey())
  }

  /// Returns the key as unencrypted PKCS #8.
  func encoded() throws(CertificateError) -> [UInt8] {
    try unsafe PEM.encode { unsafe PEM_write_bio_PrivateKey($0, handle, nil, nil, 0, nil, nil) }
  }
}
