/// Makes the separate calls of one request, which is therefore not atomic.
package enum ConcurrentCalls {
  /// Maximum number of calls in flight. The others wait.
  private static var inFlight: Int { 32 }

  /// Returns the values and the errors of the calls that were made, in any order. No call starts
  /// after one has failed.
  package static func run<Item: Sendable, Value: Sendable, Failure: Error>(
    _ items: [Item], _ call: @escaping @Sendable (Item) async throws(Failure) -> Value
  ) async -> (values: [Value], errors: [Failure]) {
    var values: [Value] = []
    var errors: [Failure] = []
    for start in stride(from: 0, to: items.count, by: inFlight) where errors.isEmpty {
      await withTaskGroup(of: Result<Value, Failure>.self) { group in
        for item in items[start...].prefix(inFlight) {
          group.addTask {
            do throws(Failure) { return .success(try await call(item)) } catch {
              return .failure(error)
            }
          }
        }
        for await result in group {
          switch result {
          case .success(let value): values.append(value)
          case .failure(let error): errors.append(error)
          }
        }
      }
    }
    return (values, errors)
  }

  /// Returns the error to report for a request's writes, or `nil` if none has failed. A rejection
  /// states that the whole request had no effect, so it must not be reported if `mayHaveEffect`.
  package static func failure<Failure>(
    among errors: [Failure], confirmed: Int, isUnknown: (Failure) -> Bool
  ) -> (error: Failure, mayHaveEffect: Bool)? {
    if let unknown: Failure = errors.first(where: isUnknown) { return (unknown, true) }
    return errors.first.map { ($0, confirmed > 0) }
  }
}
