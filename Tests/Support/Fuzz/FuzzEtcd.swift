import KVBase
import KVCommand
import KVEtcdWire

extension FuzzTarget {
  /// The decoders of the etcd port. The first byte of the input selects the method.
  static let etcd = [
    FuzzTarget(
      name: "etcd protobuf",
      seeds: { EtcdSample.seeds { $0.messages(Array($0.json.utf8))?.first?.array ?? [] } },
      run: { input in
        EtcdSample.select(input).map { (try? $0.sample.decode($0.body)) != nil } ?? false
      }),
    FuzzTarget(
      name: "etcd json", seeds: { EtcdSample.seeds { Array($0.json.utf8) } },
      run: { input in
        guard let (sample, body) = EtcdSample.select(input),
          let messages = sample.messages(body.array)
        else { return false }
        for message in messages {
          try? sample.decode(message)
          var json: [UInt8] = []
          sample.transcoder.write(message, into: &json)
          require(
            sample.messages(json) == [message], "etcd json: \(body) became \(Bytes(json))")
        }
        return true
      }),
  ]
}

private struct EtcdSample {
  private static let range =
    #"{"key":"YQ==","rangeEnd":"AA","limit":3,"sort_order":2,"sort_target":"MOD","keys_only":true}"#
  private static let put = #"{"key":"YQ==","value":"_-8","lease":"-7","x":[1.5,{}],"prev_kv":null}"#
  private static let transaction = """
    {"compare":[{"target":"VALUE","result":3,"key":"YQ==","value":"Yg==","range_end":"Yw=="}],
    "success":[{"request_put":\(put)},{"request_delete_range":{"key":"Yg==","prev_kv":true}}],
    "failure":[{"request_range":\(range)}]}
    """
  private static let deep = (0..<HistoryLimits.depth).reduce("{}") { inner, _ in
    #"{"success":[{"request_txn":\#(inner)}]}"#
  }
  private static let all = [
    Self(.range, .range, range), Self(.put, .put, put),
    Self(.transaction, .transaction, transaction),
    Self(.transaction, .transaction, #"{"failure":[{"request_txn":\#(transaction)}]}"#),
    Self(.transaction, .transaction, deep),
    Self(
      .watch, nil, #"{"create_request":{"key":"YQ==","filters":[0,1]}} {"progress_request":{}}"#),
    Self(.proclaim, nil, #"{"leader":{"name":"YQ==","key":"YS8x","rev":"2"},"value":"Yg=="}"#),
    Self(.authenticate, nil, #"{"name":"\u00e9\ud83d\ude00","password":"a\n"}"#),
  ]

  let method: EtcdMethod
  let transcoder: JSONTranscoder
  let kind: OperationDecoder.Kind?
  let json: String

  private init(_ method: EtcdMethod, _ kind: OperationDecoder.Kind?, _ json: String) {
    transcoder = JSONTranscoder(method.gateway?.request ?? [:])
    self.method = method
    self.kind = kind
    self.json = json
  }

  static func seeds(_ body: (Self) -> [UInt8]) -> [[UInt8]] {
    all.enumerated().map { [UInt8($0)] + body($1) }
  }

  static func select(_ input: Bytes) -> (sample: Self, body: Bytes)? {
    input.isEmpty ? nil : (all[Int(input[0]) % all.count], input[1..<input.count])
  }

  func messages(_ json: [UInt8]) -> [Bytes]? { try? transcoder.messages(from: json, limit: 4) }

  /// A node must accept every operation that the port has accepted.
  func decode(_ message: Bytes) throws {
    try WireTypes.check(message, of: method)
    guard let kind else { return _ = try WatchCommand(message) }
    let request = HistoryRequest.operation(
      try OperationDecoder.decode(kind, from: message).operation)
    var writer = ByteWriter()
    request.encode(into: &writer)
    var reader = ByteReader(writer.take())
    require((try? HistoryRequest(from: &reader)) == request, "etcd: a node rejects \(request)")
  }
}
