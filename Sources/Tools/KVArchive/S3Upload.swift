internal import COpenSSL
internal import Glibc
internal import KVBase
internal import KVClient
internal import KVCommandLine

/// Writes an archive as a multipart upload. The object exists only after `commit`.
package final class S3Upload: ArchiveOutput {
  static let maximumParts = 10_000
  /// The attempts to complete an upload while another request changes the object. They are few,
  /// because AWS can demand a new upload after such a conflict.
  private static let conflictAttempts = 5

  /// The size of an archive is not known in advance, and a part is kept in memory for retries. The
  /// first 5,000 parts therefore have 16 MiB, and later ones grow to 2 GiB. Stores that
  /// require equal parts, such as Cloudflare R2, refuse to complete an upload with larger ones.
  static func bytes(ofPart number: Int) -> Int { (16 << 20) << max(0, (number - 4281) / 720) }

  /// Deletes the uploaded parts. Any thread may call it.
  package let abort: @Sendable () -> Void
  private let client: S3Client
  private let query: String
  private var part = ByteWriter(capacity: S3Upload.bytes(ofPart: 1))
  private var etags: [String] = []
  private var size = 0
  /// The archive's header, whose random salt identifies it.
  private var header: [UInt8] = []

  package init(_ object: S3Object, _ storage: S3Storage) throws {
    let client = S3Client(object)
    if try !Self.requireAbsence(client, mayBeUnreadable: true) {
      try Self.requireConditions(client)
    }
    let headers = Self.contentType.merging(storage.headers) { $1 }
    let response = try client.send(
      S3Request(method: "POST", query: "uploads=", headers: headers, result: "UploadId"))
    guard response.status == 200, let id = response.element("UploadId") else {
      throw client.refusal("start the upload of", response)
    }
    let query = "uploadId=\(S3Object.encoded(id))"
    self.client = client
    self.query = query
    abort = {
      // The process is about to exit, so it does not wait for the store to recover.
      let request = S3Request(
        method: "DELETE", query: query, stallSeconds: 5, retryTime: .seconds(10))
      if let status = try? S3Client(object).send(request).status, [200, 204, 404].contains(status) {
        return
      }
      Console.reportError(
        "kvctl",
        "warning: cannot abort the upload of \(object.name); its parts use space until you or a"
          + " lifecycle rule of the bucket abort it")
    }
  }

  /// libcurl would otherwise declare a form.
  private static let contentType = ["content-type": "application/octet-stream"]

  /// Credentials may allow only writing. The condition in `commit` then protects an older backup.
  /// Returns false in that case.
  @discardableResult
  private static func requireAbsence(_ client: S3Client, mayBeUnreadable: Bool) throws(KVError)
    -> Bool
  {
    let response = try client.send(.header)
    switch response.status {
    case 200, 206, 416: throw exists(client.object)
    // An object in an archive class cannot be read.
    case 403 where response.element("Code") == "InvalidObjectState": throw exists(client.object)
    case 404 where response.element("Code") != "NoSuchBucket": return true
    case 403 where mayBeUnreadable: return false
    default: throw client.refusal("create", response)
    }
  }

  /// Fails before the upload if neither a check nor a condition can protect an older backup. The
  /// request names an upload that does not exist, so it has no effect.
  private static func requireConditions(_ client: S3Client) throws(KVError) {
    var probe: S3Request = completion("uploadId=none", etags: ["none"])
    probe.retryTime = .seconds(5)
    guard let response = try? client.send(probe) else { return }
    if response.status == 412 { throw exists(client.object) }
    guard response.mayRefuseCondition else { return }
    if !response.isUnsupported {
      // The store may have objected to the upload's ID instead.
      probe.headers["if-none-match"] = nil
      guard let plain = try? client.send(probe), plain.element("Code") != response.element("Code")
      else { return }
    }
    throw KVError(
      .rejected, .permissionDenied,
      "cannot create \(client.object.name) without the risk of replacing an object: the store does"
        + " not support If-None-Match, and denies reading; grant s3:GetObject and s3:ListBucket")
  }

  private static func completion(_ query: String, etags: [String]) -> S3Request {
    let parts = etags.enumerated().map {
      "<Part><PartNumber>\($0 + 1)</PartNumber><ETag>\($1)</ETag></Part>"
    }
    // A store can take minutes to assemble a large object.
    return S3Request(
      method: "POST", query: query,
      headers: ["content-type": "application/xml", "if-none-match": "*"],
      body: Bytes("<CompleteMultipartUpload>\(parts.joined())</CompleteMultipartUpload>"),
      result: "CompleteMultipartUploadResult", stallSeconds: 600)
  }

  private static func exists(_ object: S3Object) -> KVError {
    KVError(
      .rejected, .alreadyExists,
      "object already exists: \(object.name); use a new name for each backup")
  }

  package func write(_ bytes: [UInt8]) throws {
    if size == 0 { header = Array(bytes.prefix(ChunkSeal.headerBytes)) }
    size += bytes.count
    // Some stores require parts of equal size, so the bytes are split at the exact limit.
    let room = Self.bytes(ofPart: etags.count + 1) - part.count
    guard bytes.count > room else { return part.append(raw: bytes) }
    part.append(raw: Array(bytes[..<room]))
    try sendPart()
    part = ByteWriter(capacity: Self.bytes(ofPart: etags.count + 1))
    part.append(raw: Array(bytes[room...]))
  }

  private func sendPart() throws {
    guard etags.count < Self.maximumParts else {
      throw StorageError.io("backup too large: an upload has at most \(Self.maximumParts) parts")
    }
    let body = part.take()
    var headers = Self.contentType
    headers["content-md5"] = Self.checksum(body)
    let response = try client.send(
      S3Request(
        method: "PUT", query: "partNumber=\(etags.count + 1)&\(query)",
        headers: headers, body: body))
    guard response.status == 200, (1...256).contains(response.etag.utf8.count) else {
      throw client.refusal("upload part \(etags.count + 1) of", response)
    }
    etags.append(response.etag.replacing("&", with: "&amp;").replacing("<", with: "&lt;"))
  }

  /// A bucket with Object Lock retention refuses a part without `Content-MD5`. OpenSSL has no MD5
  /// in FIPS mode, and other buckets accept the part without it.
  private static func checksum(_ body: Bytes) -> String? {
    var digest = [UInt8](repeating: 0, count: 16)
    let status = unsafe body.withUnsafeBytes {
      unsafe EVP_Digest($0.baseAddress, $0.count, &digest, nil, EVP_md5(), nil)
    }
    return status == 1 ? Encodings.base64(digest) : nil
  }

  package func commit() throws {
    try sendPart()
    var request: S3Request = Self.completion(query, etags: etags)
    // Whether the store may have executed an attempt without confirming it.
    var isInDoubt = false
    func complete() throws(KVError) -> S3Response {
      let wasInDoubt = isInDoubt
      let retries = client.retries
      isInDoubt = true
      client.disconnect()
      let response = try client.send(request)
      isInDoubt = wasInDoubt || client.retries > retries
      return response
    }
    do throws(KVError) {
      var response = try complete()
      if response.mayRefuseCondition {
        // The store has no conditional writes, so only another check protects an older backup.
        try Self.requireAbsence(client, mayBeUnreadable: false)
        request.headers["if-none-match"] = nil
        response = try complete()
      }
      var attempts = 1
      while response.status == 409,
        attempts < min(Self.conflictAttempts, client.object.maximumAttempts)
      {
        usleep(100_000 << attempts)
        attempts += 1
        response = try complete()
      }
      if response.status == 200 { return }
      if response.status == 409 || attempts > 1 && response.status == 404 {
        try Self.requireAbsence(client, mayBeUnreadable: true)
        throw KVError(
          .rejected, .unavailable,
          "cannot complete the upload of \(client.object.name): another request has changed the"
            + " object at the same time; repeat the backup")
      }
      throw response.status == 412
        ? Self.exists(client.object) : client.refusal("complete the upload of", response)
    } catch {
      guard isInDoubt else { throw error }
      try resolve(error)
    }
  }

  /// An attempt whose response was lost may have completed the upload, which makes its retry fail.
  /// A missing object proves nothing, because the store may still be assembling it.
  private func resolve(_ failure: KVError) throws(KVError) {
    let found = try? client.send(.header)
    if found?.objectSize == size, found?.body == header { return }
    // The store has answered the last attempt, and the name belongs to another writer's object.
    if failure.kind != .unavailable, let found, [200, 206, 416].contains(found.status) {
      throw Self.exists(client.object)
    }
    throw KVError(
      .unknown, .unavailable,
      "\(failure.message). The upload may still complete; check it with 'kvctl backup verify'")
  }

  package func discard() { abort() }
}
