/// The limits of saga definitions and coordinators.
package enum SagaLimits {
  /// Maximum number of steps of a saga, and bytes of its definition. A larger saga is rejected.
  package static var steps: Int { 32 }
  package static var definitionBytes: Int { 64 << 10 }
  /// Maximum number of events in a saga's history. The oldest event is dropped.
  package static var events: Int { 64 }
  /// Maximum total bytes of a partition's unfinished sagas. Further sagas are rejected.
  package static var liveSagaBytes: Int { 16 << 20 }
  /// A saga coordinator tells participants "all sagas up to X have ended, except these". This is
  /// the maximum number of exceptions. If there are more, X is lowered to the last one listed.
  package static var unfinishedSagasNamed: Int { 128 }
  /// Maximum attempts of a saga that keeps conflicting with others. It then ends as compensated.
  package static var attempts: Int { 100 }
}
