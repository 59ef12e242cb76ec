package import KVCommand

/// The entry point through which a node executes Redis jobs, on any thread.
package struct JobRunner: Sendable {
  private let scripts: (any ScriptEngine)?

  /// Without an engine, scripts fail.
  package init(scripts: (any ScriptEngine)? = nil) { self.scripts = scripts }

  /// `answers` has the result of each call that must not run.
  package func run(
    _ calls: [RedisCall], answers: [CommandResult?], on reader: some DatabaseReader,
    _ context: RedisJob.Context
  ) throws(ReadFailure) -> RedisJob.Outcome {
    var runner = CallRunner(Dataset(reader, context, scripts: scripts))
    return try runner.run(calls, answers: answers)
  }
}
