/// Passes a non-`Sendable` value to another thread. Each use must explain why that is safe.
struct Unchecked<Value>: @unchecked Sendable {
  let value: Value
  init(_ value: Value) { self.value = value }
}
