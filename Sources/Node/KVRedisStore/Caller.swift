package import KVFrontEnd

/// The user, the database and the deadline of a call to a `RedisStore`.
package struct Caller: Sendable {
  /// redis-py sends a command again after 5 s, so the reply must arrive well before that.
  static var timeLimit: Duration { .seconds(3) }

  let user: FrontEndUser
  let database: Int
  let deadline: ContinuousClock.Instant

  /// - Parameter received: When the first command of the call arrived. The call ends within 3 s of
  ///   this time.
  package init(user: FrontEndUser, database: Int, received: ContinuousClock.Instant) {
    self.user = user
    self.database = database
    deadline = received + Self.timeLimit
  }
}
