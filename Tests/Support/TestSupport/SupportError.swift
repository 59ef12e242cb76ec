/// A failure of a test's surroundings, such as a missing program or a refused connection.
struct SupportError: Error, CustomStringConvertible {
  let description: String

  init(_ description: String) { self.description = description }
}
