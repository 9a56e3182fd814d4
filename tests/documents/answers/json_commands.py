"""Random JSON commands with filters. A case is a list of pairs: a request, and the same request for
Redis Stack 7.4.

Where Redis 8 differs from 7.4, a case is made so that both agree:

* In Redis 8 a query in a filter stands for all its matches. 7.4 gets a comparison for each element.
* Redis 8 deletes a key with the last child of its root, so the root has a member that no path matches.
* Redis 8 sets and clears only the outermost of nested matches, so these commands get no `..`.

7.4 crashes when it merges an array into nested matches, so that merge gets no `..` either.

No case has one of the differences that docs/reference/redis-differences.md lists.
"""

import json

READ_BACK = ["JSON.GET", "k"]
SCALARS = [0, 1, 2, 1.5, "keep", "gift", "", True, False, None]
ELEMENT_COUNT_MAX = 3


def text(value):
    return json.dumps(value, separators=(",", ":"))


def item(rng, depth):
    """Returns an object. Its `t` is always an array of scalars."""
    members = {
        "a": lambda: rng.choice(SCALARS),
        "t": lambda: [rng.choice(SCALARS) for _ in range(rng.randint(0, ELEMENT_COUNT_MAX))],
        "b": lambda: item(rng, depth - 1) if depth > 0 and rng.random() < 0.6 else rng.choice(SCALARS),
    }
    return {name: make() for name, make in members.items() if rng.random() < 0.8}


def operand(rng):
    """Returns a query, and the queries for its single matches."""
    if rng.random() < 0.5:
        query = rng.choice(["@.a", "@.b", "@.b.a", "@.t[0]", "@['a']", "$.d[0].a"])
        return query, [query]
    array = rng.choice(["@.t", "@.t", "@.b.t", "$.d[0].t"])
    selector, indexes = rng.choice([("*", range(ELEMENT_COUNT_MAX))] * 2 + [("0,2", [0, 2]), (":2", [0, 1])])
    return f"{array}[{selector}]", [f"{array}[{index}]" for index in indexes]


def comparison(rng):
    left, lefts = operand(rng)
    sign = rng.choice(["==", "==", "!=", "!=", "<", "<=", ">", ">=", "=~", ""])
    if not sign:
        return left, f"({'||'.join(lefts)})"
    literal = text(rng.choice(["^k", "ft$", "e+"] if sign == "=~" else SCALARS))
    right, rights = operand(rng) if rng.random() < 0.25 else (literal, [literal])
    pairs = [one + sign + other for one in lefts for other in rights]
    return left + sign + right, f"({('&&' if sign == '!=' else '||').join(pairs)})"


def condition(rng, depth):
    if depth == 0 or rng.random() < 0.6:
        return comparison(rng)
    form = rng.choice(["{} && {}", "{} || {}", "({} || {})"])
    parts = zip(condition(rng, depth - 1), condition(rng, depth - 1))
    return tuple(form.format(*pair) for pair in parts)


def case(rng):
    """Returns requests that store a document, run one command on it, and read it back."""
    value = text(rng.choice([7, "new", None, [1], {"f": 3}, {"a": None}, {"b": {"a": 5}}, {"b": None, "t": [2]}]))
    name, *rest = rng.choice(
        [["GET"], ["GET"], ["DEL"], ["DEL"], ["MERGE", value], ["MERGE", value], ["SET", value, "XX"], ["CLEAR"]]
        + [["NUMINCRBY", 2], ["TOGGLE"], ["STRAPPEND", '"s"'], ["ARRAPPEND", 9], ["ARRPOP"], ["ARRLEN"], ["TYPE"]]
    )
    tails = ["", "", ".a", ".b", ".t", ".t[*]", ".*"] + ["..b", "..a"] * (name not in ["SET", "CLEAR"] and rest != ["[1]"])
    tail = rng.choice(tails)
    paths = [f"$.d[?({it})]{tail}" for it in condition(rng, 2)]
    document = text({"id": 1, "d": [item(rng, rng.randint(0, 2)) for _ in range(rng.randint(1, 3))]})
    store = ["JSON.SET", "k", "$", document]
    requests = [(store, store), tuple([f"JSON.{name}", "k", path, *rest] for path in paths)]
    return requests if name in ["GET", "ARRLEN", "TYPE"] else requests + [(READ_BACK, READ_BACK)]
