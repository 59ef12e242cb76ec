"""Lua scripts for test_valkey.py: conversions in both directions, the libraries and the errors."""

from System.valkey_templates import Family, Request, templates, words

# In these lists, `$` is replaced by a random expression, and `%` by a random number.
LEAVES = r"""
    nil | true | false | % | % | 'text' | '' | 'a\r\nb' | KEYS[1] | ARGV[1] | #ARGV | cjson.null
    {ok = 'a\r\nb'} | {err = 'CODE text'} | {err = 'word'} | {err = 1} | {double = %}
    {big_number = '12\n3'} | {verbatim_string = {format = 'md', string = 'text'}} | type | {}
    {double = 'x'} | redis.sha1hex('') | unpack({1, 2}, 2) | tostring(%) | cjson.encode({a = %})
    redis.call('echo', %) | redis.call('ping') | redis.replicate_commands() | redis.REPL_ALL
    bit.tohex(bit.bxor(255, 4096)) | cjson.decode('[1, null, "a", [2.5]]') | math.floor(%)
    redis.error_reply('word') | redis.error_reply('-CODE text\r\n') | redis.error_reply(1)
    redis.status_reply('FINE') | redis.status_reply() | ('ab'):rep(2) | redis.REDIS_VERSION
"""
COMPOSITES = """
    {$, $, $} | {$} | {map = {key = $}} | {set = {member = true}} | type($) | ($) == false
    cjson.encode({(pcall(function() return $ end))}) | redis.sha1hex(ARGV[1] or 1)
    {pcall(function() return $ end)} | select('#', $)
"""
CALLS = """
    'get', KEYS[1] | 'set', KEYS[1], % | 'incrby', KEYS[1], % | 'mget', unpack(KEYS) | 'get'
    'append', KEYS[1], ARGV[1] | 'exists', unpack(KEYS) | 'type', KEYS[1] | 'nosuchcommand'
    'hget', KEYS[1], 'a' | 'zscore', KEYS[1], 'a' | 'lrange', KEYS[1], 0, 2 | 'ping', 1, 2
    'eval', 'return 1', 0 | 'script', 'flush' | 'get', {} | 'multi'
"""
STATEMENTS = """
    redis.setresp(2) | redis.setresp(4) | redis.setresp() | redis.log(1) | redis.set_repl()
    local a = $ | redis.log(redis.LOG_DEBUG, 'text') | redis.log(9, 'text') | redis.log('a', 'b')
    redis.set_repl(redis.REPL_ALL) | redis.set_repl(9) | redis.sha1hex() | redis.call() | x = 1
    local a = missing | string.x = 1 | rawset(_G, 'x', 1) | error('text') | error('text', 0)
    error() | error({}) | error({err = 'CODE text'}) | local a = nil + 1 | cjson.decode('{')
    return +
"""
SHEBANGS = """
    lua | lua flags=no-writes | lua flags=allow-oom,no-cluster | lua flags= | lua flags=junk | junk
    lua junk
"""


class Scripts(Family):
    TEMPLATES = """
        eval SCRIPT COUNTED_KEYS VALUE? | eval SCRIPT 1 KEY VALUE | eval SCRIPT 2 KEY KEY VALUE
        eval_ro SCRIPT 1 KEY VALUE | script load SCRIPT | evalsha DIGEST COUNTED_KEYS
    """
    SOLITARY = """
        script exists DIGEST? | script kill | script junk | script load | script flush junk
    """
    WEIGHT = 1

    def fill(self, choices: str, depth: int) -> str:
        text = self.random.choice(templates(choices))
        parts = {"$": lambda: self.expression(depth + 1), "%": self.literal}
        return "".join(parts[letter]() if letter in parts else letter for letter in text)

    def literal(self) -> str:
        """Beyond these numbers, Valkey's Grisu2 sometimes prints more digits than are needed."""
        digits = self.random.randint(-9999, 9999)
        return f"{digits}e{self.random.choice([0, 0, self.random.randint(-4, 14)])}"

    def expression(self, depth: int) -> str:
        if self.chance(0.3):
            function = self.random.choice(["redis.call", "redis.pcall", "server.pcall"])
            return f"{function}({self.fill(CALLS, depth)})"
        return self.fill(COMPOSITES if depth < 3 and self.chance(0.5) else LEAVES, depth)

    def script(self) -> Request:
        lines = ["#!" + self.fill(SHEBANGS, 0)] if self.chance(0.1) else []
        lines += [self.fill(STATEMENTS, 0)] if self.chance(0.15) else []
        lines += ["redis.setresp(3)"] if self.chance(0.3) else []
        return words("\n".join([*lines, "return " + self.expression(0)]))

    def digest(self) -> Request:
        """Only unknown digests are comparable, because Valkey's databases share their scripts."""
        return self.pick(["0" * 40, "short"])
