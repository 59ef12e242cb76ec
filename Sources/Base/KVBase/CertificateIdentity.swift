/// The fields of a certificate on which access control depends.
package struct CertificateIdentity: Hashable, Sendable {
  package let commonName: String
  /// The time of issue by the issuer's clock. It is the start of the validity period unless `kvctl`
  /// has issued the certificate.
  package let issuedMilliseconds: UInt64

  package init(commonName: String, issuedMilliseconds: UInt64) {
    self.commonName = commonName
    self.issuedMilliseconds = issuedMilliseconds
  }
}
