/// A stored property of this type makes the compiler pass its owner by address. Otherwise a large
/// struct is copied to the stack for each read-only call from another module.
///
/// This works because Swift never loads an existential into registers. The value is always `nil`,
/// so nothing is dispatched dynamically.
package typealias PassedByAddress = (any Sendable)?
