/// Runs Lua scripts.
package protocol ScriptEngine: Sendable {}
