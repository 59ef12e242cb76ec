package import KVCommand
internal import KVTLS

/// The description of one certificate in a directory.
package struct CertificateSummary: Sendable {
  /// The file's name without `.crt`: `ca`, `node-ID` or `user-NAME`.
  package let name: String
  /// `nil` for a CA.
  package let subject: CertificateSubject?
  package let commonName: String
  /// The common name of the CA that signed the certificate.
  package let issuer: String
  package let hosts: [CertificateHost]
  /// In seconds since 1970.
  package let expiry: Int

  init(_ certificate: X509Certificate, of subject: CertificateSubject?) {
    name = subject?.fileStem ?? "ca"
    self.subject = subject
    commonName = certificate.commonName ?? certificate.subject
    issuer = certificate.issuerName ?? certificate.issuer
    hosts = certificate.hosts
    expiry = certificate.expirySeconds
  }
}
