internal import KVBase
internal import KVClient
internal import KVClientCore
internal import KVCommand
internal import KVHTTP
internal import KVJSONForms

/// Runs a transaction in the format of `kvctl txn`.
enum TransactionRoute {
  private static let fenceKey = Parameter(
    "fence_key", .key, "With fence, the key whose guard the transaction checks and raises.")

  static let route = Route(
    "POST", "/v1/txn/{keyspace}", name: "transaction", "Compare, read and write keys atomically",
    [.keyspace, .fence, fenceKey, Idempotency.header] + Parameter.reads,
    body: .json(.named("Transaction"), limit: APILimits.jsonBytes),
    replies: [
      .init(summary: "One branch ran.", schema: .named("TransactionResult"), headers: [.session])
    ]
  ) { call in
    var transaction: Transaction = try await ParserExecutor.run(bodyBytes: call.body.count) {
      try parse(call.body)
    }
    transaction.idempotencyKey = try Idempotency.key(of: call, route: "transaction")
    let options = try call.callOptions()
    let outcome: Outcome
    switch (try call.fence(), call.arguments.bytes(fenceKey)) {
    case (nil, nil): outcome = await call.client.perform(claiming: transaction, options)
    case (let fence?, let key?):
      outcome = try await call.client.perform(transaction, fence, key, options)
    default: throw Problem.invalid("fence and fence_key must be used together")
    }
    guard case .applied(.transaction(let result), _) = outcome else {
      throw KVError(outcome, of: transaction)
    }
    let report: JSON = .object(TransactionReport(transaction, result).members(Call.form))
    return try await HTTPResponse(
      headers: call.sessionHeaders(after: outcome, options),
      records: report, for: call)
  }

  private static func parse(_ body: [UInt8]) throws -> Transaction {
    try Task.checkCancellation()
    try JSONBody.check(body)
    return try TransactionFile().parse(String(decoding: body, as: UTF8.self))
  }
}
