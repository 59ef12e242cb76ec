internal import KVBase
internal import KVClient

/// An archive in an object store, which is read by ranges.
package final class S3Download: StoredArchive {
  package let name: String
  package let size: Int
  private let etag: String
  private let client: Locked<S3Client>

  package init(_ object: S3Object) throws {
    let client = S3Client(object)
    let response = try client.send(.header)
    if response.status == 416 || response.status == 404 && response.element("Code") == "NoSuchKey" {
      throw StorageError.damaged(
        "\(object.name) does not exist or is empty: it is not a backup, or an incomplete one")
    }
    guard let size = response.objectSize else { throw client.refusal("read", response) }
    name = object.name
    self.size = size
    etag = response.etag
    self.client = Locked(client)
  }

  package func read(_ range: Range<Int>) throws -> [UInt8] {
    try client.withLock { client in
      let response = try client.send(S3Request(reading: range))
      let isRead = response.status == 206 || response.status == 200
      if response.status == 416 || isRead && response.etag != etag {
        throw StorageError.damaged("\(name) was replaced while it was being read")
      }
      guard isRead, response.body.count == range.count else {
        throw client.refusal("read", response)
      }
      return response.body
    }
  }
}

extension S3Request {
  /// Also finds out whether the object exists. Unlike HEAD, it gets the reason for a refusal.
  static var header: S3Request { S3Request(reading: 0..<ChunkSeal.headerBytes) }

  fileprivate init(reading range: Range<Int>) {
    self.init(
      method: "GET", headers: ["range": "bytes=\(range.lowerBound)-\(range.upperBound - 1)"])
    responseBytes = max(responseBytes, range.count)
  }
}

extension S3Response {
  /// The size of the whole object, if this is a range of it.
  var objectSize: Int? {
    guard status == 206, let total = contentRange.split(separator: "/").last else { return nil }
    // No store has larger objects, and the bound keeps sums of offsets from overflowing.
    return Int(total).flatMap { (0..<1 << 56).contains($0) ? $0 : nil }
  }
}
