internal import COpenSSL
internal import KVTLS

/// The operations that only a CA needs.
extension X509Certificate {
  func encoded() throws(CertificateError) -> [UInt8] {
    // A TRUSTED CERTIFICATE block must keep its trust settings, which may restrict the CA.
    let hasSettings = unsafe i2d_X509_AUX(raw, nil) != i2d_X509(raw, nil)
    return try unsafe PEM.encode {
      unsafe hasSettings ? PEM_write_bio_X509_AUX($0, raw) : PEM_write_bio_X509($0, raw)
    }
  }

  /// The end of the validity period in seconds since 1970, or 0 if it is malformed.
  var expirySeconds: Int { Int(expiry / 1000) }

  var hosts: [CertificateHost] {
    guard let list = unsafe X509_get_ext_d2i(raw, NID_subject_alt_name, nil, nil) else {
      return []
    }
    let names = OpaquePointer(list)
    defer { unsafe GENERAL_NAMES_free(names) }
    let count = unsafe OPENSSL_sk_num(names)
    return (0..<count).compactMap { index in
      let name = unsafe OPENSSL_sk_value(names, index)?.assumingMemoryBound(to: GENERAL_NAME.self)
      var type: Int32 = 0
      let value = unsafe GENERAL_NAME_get0_value(name, &type)
      guard type == GEN_DNS || type == GEN_IPADD else { return nil }
      let bytes = unsafe Self.bytes(of: value?.assumingMemoryBound(to: ASN1_STRING.self))
      return type == GEN_DNS
        ? CertificateHost(name: String(decoding: bytes, as: UTF8.self))
        : CertificateHost(address: bytes)
    }
  }

  func matches(_ key: PrivateKey) -> Bool {
    defer { ERR_clear_error() }
    return unsafe X509_check_private_key(raw, key.handle) == 1
  }

  func isSigned(by authority: X509Certificate) -> Bool {
    defer { ERR_clear_error() }
    return unsafe X509_verify(raw, X509_get0_pubkey(authority.raw)) == 1
  }

  private static func bytes(of string: UnsafePointer<ASN1_STRING>?) -> [UInt8] {
    let count = unsafe Int(ASN1_STRING_length(string))
    return unsafe Array(UnsafeBufferPointer(start: ASN1_STRING_get0_data(string), count: count))
  }
}
