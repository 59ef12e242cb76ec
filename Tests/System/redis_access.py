"""The permissions of every Redis command, checked with real users."""

from contextlib import ExitStack
from hashlib import sha1
from typing import Any

from System.cluster import Cluster
from System.processes import expect, require
from System.resp import ErrorReply, RESPClient

# The users that may run a command.
EVERYONE = ("anonymous", "outsider", "monitor", "writer", "reader", "editor", "auditor", "owner")
USER = EVERYONE[1:]
READ = ("reader", "editor", "auditor", "owner")
WRITE = ("writer", "editor", "owner")
READ_WRITE = ("editor", "owner")
READ_ALL = ("auditor", "owner")
WRITE_ALL = ("owner",)
GRANTS = {
    "outsider": ("readwrite", "redis", "--prefix", "other/"),
    "writer": ("write", "redis", "--prefix", "app/"),
    "reader": ("read", "redis", "--prefix", "app/"),
    "editor": ("readwrite", "redis", "--prefix", "app/"),
    "auditor": ("read", "redis"),
    "owner": ("readwrite", "*"),
}
# Before each command, app/b and app/c are absent. The key app/a has this value, and a time to live.
SECRET = "7319"
FUTURE = 4_000_000_000
# The tables use spaces, commas and semicolons as separators, so the scripts have none.
READ_SCRIPT = "return(redis.call(('get:'..KEYS[1]):match'(.-):(.*)'))"
WRITE_SCRIPT = READ_SCRIPT.replace("get", "incr")
READ_DIGEST, WRITE_DIGEST = (sha1(s.encode()).hexdigest() for s in (READ_SCRIPT, WRITE_SCRIPT))
KEY_COMMANDS = {
    READ: f"""
        exists app/a, expiretime app/a, get app/a, getrange app/a 0 -1, mget app/a app/b,
        pexpiretime app/a, pttl app/a, strlen app/a, substr app/a 0 -1, touch app/a, ttl app/a,
        type app/a, bitcount app/a, bitfield_ro app/a get u4 0, bitpos app/a 1, getbit app/a 0,
        pfcount app/b app/c,
        hexists app/c f, hget app/c f, hgetall app/c, hkeys app/c, hlen app/c, hmget app/c f,
        hrandfield app/c, hscan app/c 0, hstrlen app/c f, hvals app/c, lindex app/c 0, llen app/c,
        lpos app/c e, lrange app/c 0 1, scard app/c, sdiff app/c, sinter app/c, sintercard 1 app/c,
        sismember app/c m, smembers app/c, smismember app/c m, srandmember app/c, sscan app/c 0,
        sunion app/c, xlen app/c, xrange app/c - +, xread streams app/c 0, xrevrange app/c + -,
        zcard app/c, zcount app/c 0 1, zdiff 1 app/c, zinter 1 app/c, zintercard 1 app/c,
        zlexcount app/c - +, zmscore app/c m, zrandmember app/c, zrange app/c 0 1,
        zrangebylex app/c - +, zrangebyscore app/c 0 1, zrank app/c m, zrevrange app/c 0 1,
        zrevrangebylex app/c + -, zrevrangebyscore app/c 1 0, zrevrank app/c m, zscan app/c 0,
        zscore app/c m, zunion 1 app/c, eval_ro {READ_SCRIPT} 1 app/a,
        evalsha_ro {READ_DIGEST} 1 app/a, xinfo stream app/stream, xinfo groups app/stream,
        xinfo consumers app/stream g, xpending app/stream g""",
    WRITE: """
        del app/a app/b, mset app/a 1 app/b 2, psetex app/a 90000 1, set app/a 1,
        set app/a 1 ex 90, setex app/a 90 1, unlink app/a, publish app/c m""",
    READ_WRITE: f"""
        append app/a 1, copy app/a app/b, decr app/a, decrby app/a 2, delifeq app/a {SECRET},
        expire app/a 90, expireat app/a {FUTURE}, getdel app/a, getex app/a persist,
        getset app/a 1, incr app/a, incrby app/a 2, incrbyfloat app/a 0.5,
        msetex 1 app/b 1 nx ex 90, msetnx app/b 1, persist app/a, pexpire app/a 90000,
        pexpireat app/a {FUTURE}000, rename app/a app/b, renamenx app/a app/b, set app/a 1 get,
        set app/a 1 ifeq {SECRET}, set app/b 1 nx, setnx app/b 1, setrange app/a 0 1,
        pfadd app/b e, pfmerge app/b app/c,
        bitfield app/a set u4 0 1, bitop not app/b app/a, setbit app/a 0 1, hdel app/b f,
        hgetdel app/b fields 1 f, hincrby app/b f 1, hincrbyfloat app/b f 1, hmset app/b f v,
        hset app/b f v, hsetnx app/b f v, blmove app/c app/b left left 0.01,
        blmpop 0.01 1 app/b left, blpop app/b 0.01, brpop app/b 0.01, brpoplpush app/c app/b 0.01,
        linsert app/b before p e, lmove app/c app/b left left, lmpop 1 app/b left, lpop app/b,
        lpush app/b e, lpushx app/b e, lrem app/b 0 e, lset app/list 0 e, ltrim app/b 0 1,
        rpop app/b,
        rpoplpush app/c app/b, rpush app/b e, rpushx app/b e, sadd app/b m, sdiffstore app/b app/c,
        sinterstore app/b app/c, smove app/c app/b m, spop app/b, srem app/b m,
        sunionstore app/b app/c, xadd app/b * f v, xdel app/b 1, xtrim app/b maxlen 1,
        xgroup create app/b g 0 mkstream, xgroup destroy app/stream h, xack app/stream g 1,
        xreadgroup group g c streams app/stream >, xclaim app/stream g c 0 1,
        xautoclaim app/stream g c 0 0, xsetid app/stream {FUTURE}000,
        bzmpop 0.01 1 app/b min, bzpopmax app/b 0.01, bzpopmin app/b 0.01, zadd app/b 1 m,
        zdiffstore app/b 1 app/c, zincrby app/b 1 m, zinterstore app/b 1 app/c, zmpop 1 app/b min,
        zpopmax app/b, zpopmin app/b, zrangestore app/b app/c 0 1, zrem app/b m,
        zremrangebylex app/b - +, zremrangebyrank app/b 0 1, zremrangebyscore app/b 0 1,
        zunionstore app/b 1 app/c, eval {WRITE_SCRIPT} 1 app/a, evalsha {WRITE_DIGEST} 1 app/a""",
    # One of the keys is outside of the prefix.
    READ_ALL: "exists app/a other/a, mget other/a app/a, pfcount app/c other/absent",
    WRITE_ALL: "copy app/a other/a, del other/a app/a, mset app/a 1 other/a 1, rename app/a b",
}
# A semicolon separates commands. The reply to the last one counts.
OTHER_COMMANDS = {
    EVERYONE: "quit, reset",
    USER: """
        role, sentinel masters, subscribe +switch-master, client list,
        client id, command count, config get databases, echo a, hello 2, info, multi,
        multi; discard, multi; exec, ping, select 1, time, unwatch, wait 0 0, waitaof 0 0 0,
        pubsub numpat, punsubscribe, unsubscribe""",
    READ: "watch app/a, keys app/*, scan 0 match app/*, subscribe app/c, psubscribe app/*",
    READ_ALL: "dbsize, keys *, randomkey, scan 0, psubscribe *",
    WRITE_ALL: "flushall, flushdb, select 1; get app/a, select 1; set app/a 1, script flush",
}
# `check_logins` covers this command.
LOGIN = "auth"


def rows(table: dict[Any, str]) -> list[tuple[list[str], tuple[str, ...]]]:
    return [
        ([command.strip() for command in row.split(";")], allowed)
        for allowed, text in table.items()
        for row in text.split(",")
    ]


def errors_in(reply: object) -> list[ErrorReply]:
    if isinstance(reply, list):
        return [error for item in reply for error in errors_in(item)]
    return [reply] if isinstance(reply, ErrorReply) else []


class AccessTable(ExitStack):
    def __init__(self, cluster: Cluster) -> None:
        super().__init__()
        self.cluster = cluster
        self.users = {"anonymous": cluster.anonymous}
        self.users["monitor"] = cluster.add_user("observer", "--role", "monitor")
        self.users |= {name: cluster.add_user(name) for name in GRANTS}
        for name, grant in GRANTS.items():
            cluster.kvctl.run("grant", name, *grant)
        self.owner = self.enter_context(cluster.redis(1, self.users["owner"]))
        expect(self.owner.call("flushall"), "OK", "FLUSHALL")
        expect(self.owner.call("set", "app/a", SECRET), "OK", "SET")
        self.connections: dict[str, RESPClient] = {}
        self.problems: list[str] = []

    def check(self) -> None:
        key_rows, other_rows = rows(KEY_COMMANDS), rows(OTHER_COMMANDS)
        tested = {commands[-1].split()[0] for commands, _ in key_rows + other_rows} | {LOGIN}
        listed = {entry[0] for entry in self.owner.call("command")}
        require(listed == tested, f"COMMAND and the table differ in {sorted(listed ^ tested)}")
        self.check_logins()
        for commands, allowed in other_rows:
            self.check_row(commands, allowed)
        for script in (READ_SCRIPT, WRITE_SCRIPT):
            self.owner.call("script", "load", script)
        self.owner.call("rpush", "app/list", "e")
        self.owner.call("xadd", "app/stream", "*", "f", "v")
        self.owner.call("xgroup", "create", "app/stream", "g", 0)
        for commands, allowed in key_rows:
            self.check_row(commands, allowed)
            # A transaction reads the keys that it writes, so a writer may be denied.
            unspecified = "writer" if "writer" in allowed else ""
            self.check_row(["multi", *commands, "exec"], allowed, unspecified)
        require(not self.problems, "\n".join(["wrong permissions:", *self.problems]))
        replies = self.connection("editor").pipeline("set app/a 1", "set b 1", "get app/a", "get b")
        codes = [reply.split()[0] for reply in replies]
        expect(codes, ["OK", "NOPERM", "1", "NOPERM"], "a pipeline with denied commands")
        print(f"{len(listed)} commands in {len(key_rows + other_rows)} rows, {len(EVERYONE)} users")

    def connection(self, name: str) -> RESPClient:
        if name not in self.connections:
            self.connections[name] = self.enter_context(self.cluster.redis(1, self.users[name]))
        return self.connections[name]

    def check_row(self, commands: list[str], allowed: tuple[str, ...], skipped: str = "") -> None:
        self.reset()
        for name in EVERYONE:
            if name in allowed or name == skipped:
                continue
            replies = self.send(name, commands)
            wanted = "NOAUTH" if name == "anonymous" else "NOPERM"
            is_denied = wanted in (error.code for error in errors_in(replies))
            if not is_denied or not errors_in(replies[-1]) or SECRET in repr(replies):
                self.problems.append(f"{commands} as {name}: expected {wanted}, found {replies}")
        *values, seconds = self.owner.pipeline("mget app/a app/b other/a b", "ttl app/a")
        if values != [[SECRET, None, None, None]] or not 900 < seconds <= 1000:
            self.problems.append(f"{commands}: a denied command left {values}, TTL {seconds}")
        for name in allowed:
            if name == skipped:
                continue
            if allowed in (WRITE, READ_WRITE):
                self.reset()
            if errors := errors_in(self.send(name, commands)):
                self.problems.append(f"{commands} as {name}: {errors[0]}")

    def reset(self) -> None:
        replies = self.owner.pipeline("del app/b other/a b", f"set app/a {SECRET} ex 1000")
        expect(errors_in(replies), [], "resetting the keys")

    def send(self, name: str, commands: list[str]) -> list[Any]:
        replies = self.connection(name).pipeline(*commands)
        verbs = {command.split()[0] for command in commands}
        if verbs & {"quit", "reset", "select", "watch", "subscribe", "psubscribe"} or commands == [
            "multi"
        ]:
            del self.connections[name]
        return replies

    def check_logins(self) -> None:
        token = self.users["reader"].token
        for login, is_accepted in (
            (f"auth {token}", True),
            (f"auth reader {token}", True),
            (f"auth default {token}", True),
            (f"hello 2 auth default {token}", True),
            (f"auth {token[:-1]}", False),
            (f"auth owner {token}", False),
            ("hello 2 auth reader password", False),
        ):
            with self.cluster.redis(1, self.cluster.anonymous) as connection:
                replies = connection.pipeline(login, "get app/a", "reset", "get app/a")
            codes = [error.code for error in errors_in(replies)]
            wanted = ["NOAUTH"] if is_accepted else ["WRONGPASS", "NOAUTH", "NOAUTH"]
            expect(codes, wanted, login.replace(token[:-1], "TOKEN"))
