/// Records or changes of a history keyspace, which are fetched page by page as they are needed.
public struct HistorySequence<Element: Sendable>: AsyncSequence, Sendable {
  typealias Page = (elements: [Element], rest: HistorySequence?)

  let fetch: @Sendable () async throws(KVError) -> Page

  /// Creates an iterator. No request is sent until `next()` is called.
  public func makeAsyncIterator() -> Iterator { Iterator(rest: self) }

  /// An iterator over the pages' elements.
  public struct Iterator: AsyncIteratorProtocol {
    var rest: HistorySequence?
    var page: ArraySlice<Element> = []

    /// Returns the next element, or `nil` after the last one. After an error, another call retries
    /// the page.
    public mutating func next() async throws(KVError) -> Element? {
      while page.isEmpty, let sequence = rest {
        let fetched = try await sequence.fetch()
        page = fetched.elements[...]
        rest = fetched.rest
      }
      return page.popFirst()
    }

    /// Returns the next element, like `next()`.
    public mutating func next(
      isolation actor: isolated (any Actor)?
    ) async throws(KVError) -> Element? {
      try await next()
    }
  }
}
