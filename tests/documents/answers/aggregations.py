"""Random aggregations. A case is a list of pairs: a request, and the same request for Redis Stack 7.4.

The order of rows is defined, because each pipeline's last SORTBY ends with properties that tell all
rows apart. The order within a list is not, so TOLIST only feeds a further GROUPBY.

Where Redis 8 differs from 7.4, a case is made so that both agree:

* It has the usual precedence of `^`, `&&` and `||`. 7.4 gets parentheses around each operation.
* `%` keeps fractions, and `1 / 0` is infinite. Here `%` gets whole numbers, and no divisor is 0.
* AVG skips missing values, and numeric reducers give `nan` or `inf` without any. They get complete columns.
* It takes the rows that FILTER drops off the total. Behind a FILTER only the rows are compared.
* Its scores are BM25STD. ADDSCORES is left to `aggregations.jsonl`.

The cases also avoid a fault of 7.4: it ends the reply without an error at the first row for which an
expression fails. No case has one of the differences that docs/reference/aggregation.md lists.
"""

import json
import struct

from searches import schema

DOCUMENT_COUNT = 24

FIELDS = "id NUMERIC SORTABLE,n NUMERIC,m NUMERIC SORTABLE,at NUMERIC,o NUMERIC,g TAG,k TAG SORTABLE,u TAG SORTABLE UNF,w TAG,l TAG,t TEXT,v VECTOR FLAT 6 TYPE FLOAT32 DIM 1 DISTANCE_METRIC L2"

# What an expression may do with a property. Some documents lack a `sparse` one.
KINDS = dict(id="number", n="number", m="number", at="time", o="sparse", g="text", k="text", u="text", w="sparse", l="text", t="text")
SORTABLE = ["id", "m", "k", "u"]

QUERIES = ["*"] * 4 + ["@n:[0 +inf]", "@g:{red|blue}", "-@k:{ann}", "tea", "@id:[3 9]", "@g:{none}"]

LEVELS = {"||": 0, "&&": 1, "==": 2, "!=": 2, "<": 2, "<=": 2, ">": 2, ">=": 2, "+": 3, "-": 3, "*": 4, "/": 4, "%": 4, "^": 5}


def vector(number):
    """Returns the bytes of a vector as a text. They are ASCII from 8 to 16, in steps of 1/16."""
    return struct.pack("<f", number).decode("ascii")


def setup(rng):
    """Returns the requests that create the indexes and their documents."""
    requests = [
        ["FT.CREATE", "ah", "PREFIX", 1, "ah:", *schema(FIELDS, "")],
        ["FT.CREATE", "aj", "ON", "JSON", "PREFIX", 1, "aj:", *schema(FIELDS, "$.")],
    ]
    places = rng.sample(range(DOCUMENT_COUNT), DOCUMENT_COUNT)
    for number in range(DOCUMENT_COUNT):
        document = {
            "id": number,
            "n": rng.choice([-3, 0, 1, 1.5, 4, 19, 0.25]),
            "m": rng.choice([1, 2, 2.5, 1000]),
            "at": rng.randrange(1_700_000_000, 1_720_000_000),
            "g": rng.choice(["red", "Red", "blue", "dark red"]),
            "k": rng.choice(["Ann", "ann", "Bob"]),
            "u": rng.choice(["Ann", "ann", "Bob"]),
            "l": rng.choice(["a,b", "b, c ,d", "a", "c,,a"]),
            "t": rng.choice(["green tea", "Tea cup", "banana", "12"]),
            "x": rng.choice([9, 10, 2.5]),
        }
        document |= {name: rng.choice(values) for name, values in [("o", [1, 7, 20]), ("w", "pq")] if rng.random() < 0.6}
        place = 9 + places[number] / 4
        requests.append(["HSET", f"ah:{number}", *(arg for pair in document.items() for arg in pair), "v", vector(place)])
        requests.append(["JSON.SET", f"aj:{number}", "$", json.dumps(document | {"v": [place]}, separators=(",", ":"))])
    return requests


def written(tree, has_all_parentheses, level_min=0):
    """Writes a text, an operation `(operator, left, right)`, or a call `(name, argument, …)`."""
    if not isinstance(tree, tuple):
        return str(tree)
    name, *args = tree
    if name not in LEVELS:
        call = f"{name}({', '.join(written(arg, has_all_parentheses) for arg in args)})"
        return f"({call})" if name == "!" else call
    level = LEVELS[name]
    left = written(args[0], has_all_parentheses, level + (level in (2, 5)))
    text = f"{left} {name} {written(args[1], has_all_parentheses, level + 1)}"
    return f"({text})" if has_all_parentheses or level < level_min else text


class Pipeline:
    """Writes the steps of one aggregation. An expression stays a tree in `args`."""

    def __init__(self, rng, is_json):
        self.rng = rng
        self.is_json = is_json
        self.args = []
        # The properties that an expression may name, with their kinds.
        self.kinds = {name: KINDS[name] for name in SORTABLE}
        # The fields that GROUPBY and SORTBY load by themselves.
        self.implied = dict(KINDS)
        # The properties that together tell all rows apart.
        self.unique = ["id"]

    def new_name(self):
        return f"p{len(self.args)}"

    def leaf(self, kinds, literals):
        names = ["@" + name for name, kind in self.kinds.items() if kind in kinds]
        return self.rng.choice(names if names and self.rng.random() < 0.75 else literals)

    def number(self, depth):
        rng = self.rng
        if depth == 0:
            return self.leaf(["number"], [1, 2, -3, 0.5, "1e1"])
        inner = lambda: self.number(rng.randrange(depth))
        text = lambda: self.text(depth - 1)
        time = lambda: self.leaf(["time"], [0, 951782400, 1709251199])
        choices = [lambda: (rng.choice("+-*"), inner(), inner())] * 5 + [
            lambda: ("/", inner(), rng.choice([2, 3, -8])),
            lambda: ("%", ("floor", self.number(0)), rng.choice([2, 7])),
            lambda: ("^", self.number(0), 2),
            lambda: (rng.choice(["abs", "floor", "ceil"]), inner()),
            lambda: (rng.choice(["sqrt", "log", "log2"]), ("+", ("abs", inner()), 1)),
            lambda: ("exp", ("%", ("ceil", self.number(0)), 3)),
            lambda: ("strlen", text()),
            lambda: (rng.choice(["contains", "startswith"]), text(), rng.choice(["'an'", "'a'", '"r"', "''"])),
            lambda: ("to_number", ("to_str", self.number(0))),
            lambda: (rng.choice("minute hour day month year dayofweek dayofmonth dayofyear monthofyear".split()), time()),
            lambda: ("parsetime", ("timefmt", time(), "'%Y-%m-%d %H:%M'"), "'%Y-%m-%d %H:%M'"),
            lambda: self.condition(depth - 1),
        ]
        return rng.choice(choices)()

    def text(self, depth):
        rng = self.rng
        if depth == 0:
            return self.leaf(["text"], ["'red'", '"ann"', r"'it\'s'"])
        inner = lambda: self.text(rng.randrange(depth))
        formats = [[], ["'%Y-%m'"], ["'%a %d %b %y, %H:%M:%S'"], ["'%j %U %D %I%p'"], ["'%c'"]]
        choices = [
            lambda: (rng.choice(["upper", "lower"]), inner()),
            lambda: ("substr", inner(), rng.randint(-3, 3), rng.randint(-2, 5)),
            lambda: ("format", "'%s: %s%%'", inner(), self.number(depth - 1)),
            lambda: ("to_str", self.number(depth - 1)),
            lambda: ("timefmt", self.leaf(["time"], [86400]), *rng.choice(formats)),
        ]
        return rng.choice(choices)()

    def condition(self, depth):
        rng = self.rng
        order = lambda: rng.choice(["==", "!=", "<", "<=", ">", ">="])
        choices = [lambda: (order(), self.number(depth), self.number(0)), lambda: (order(), self.text(depth), self.text(0))]
        choices += [lambda name=name: ("exists", "@" + name) for name, kind in self.kinds.items() if kind == "sparse"]
        if depth > 0:
            inner = lambda: self.condition(depth - 1)
            choices += [lambda: (rng.choice(["&&", "||"]), inner(), inner())] * 3 + [lambda: ("!", inner())]
        return rng.choice(choices)()

    def load(self):
        rng = self.rng
        names = []
        for field in rng.sample(list(KINDS), rng.randint(1, 5)):
            name = field + "2" if rng.random() < 0.15 else field
            names += [rng.choice(["@", ""]) + field] + ["AS", name] * (name != field)
            self.kinds[name] = KINDS[field]
        if rng.random() < 0.2:
            names.append("@__key")
            self.kinds["__key"] = "text"
        if rng.random() < 0.2:
            names += ["$.x", "AS", "x"] if self.is_json else ["x"]
            self.kinds["x"] = "number" if self.is_json else "text"
        self.args += ["LOAD", len(names), *names]

    def apply(self):
        kind = self.rng.choice(["number"] * 3 + ["text"] * 2 + ["list"])
        if kind == "list":
            tree = ("split", self.text(0), *self.rng.choice([[], [], ["' ,'"], ["'e'", "'a '"]]))
        else:
            tree = getattr(self, kind)(self.rng.randint(1, 2))
        name = self.new_name()
        self.args += ["APPLY", tree, "AS", name]
        self.kinds[name] = kind

    def filter(self):
        self.args += ["FILTER", self.condition(self.rng.randint(0, 2))]

    def reducer(self, kinds):
        """Returns a reducer's name, its arguments, and the kind of its result."""
        rng = self.rng
        numbers = ["@" + name for name, kind in kinds.items() if kind == "number"]
        plain = [name for name, kind in kinds.items() if kind != "list"]
        complete = [name for name in plain if kinds[name] != "sparse"]
        choices = [("COUNT", [], "number"), ("COUNT_DISTINCT", [rng.choice(plain)], "number")]
        if numbers:
            choices += [(name, [rng.choice(numbers)], "number") for name in ["SUM", "AVG", "MIN", "MAX", "STDDEV"]]
            choices.append(("QUANTILE", [rng.choice(numbers), rng.choice([0, 0.25, 0.5, 0.9, 1])], "number"))
        if complete and len(self.unique) == 1 and self.unique[0] in complete:
            name = rng.choice(complete)
            choices.append(("FIRST_VALUE", ["@" + name, "BY", "@" + self.unique[0], rng.choice(["ASC", "DESC"])], kinds[name]))
        return rng.choice(choices)

    def group(self):
        rng = self.rng
        kinds = self.implied | self.kinds
        keys = rng.sample(list(kinds), min(len(kinds), rng.choice([0, 1, 1, 1, 2])))
        self.args += ["GROUPBY", len(keys), *("@" + key for key in keys)]
        # A group has null for a missing value, and for an empty list.
        results = {key: "sparse" if kinds[key] == "list" else kinds[key] for key in keys}
        if rng.random() < 0.1:
            listed = rng.choice([name for name, kind in kinds.items() if kind != "sparse"] or [None])
            if listed and "all" not in keys:
                self.args += ["REDUCE", "TOLIST", 1, "@" + listed, "AS", "all", "GROUPBY", 1, "@all"]
                keys, kinds, results, self.unique = ["all"], {"all": "list"}, {"all": "sparse"}, []
        for index in range(rng.randint(not keys, 3)):
            function, args, kind = self.reducer(kinds) if set(kinds.values()) != {"list"} else ("COUNT", [], "number")
            name = self.new_name()
            self.args += ["REDUCE", function, len(args), *args]
            # The name that Redis makes up is used once at most.
            if index > 0 or not keys or rng.random() < 0.8:
                self.args += ["AS", name]
                results[name] = kind
        self.kinds, self.implied, self.unique = results, {}, keys

    def sort(self):
        rng = self.rng
        names = [name for name, kind in (self.implied | self.kinds).items() if kind != "list" and name not in self.unique]
        names = rng.sample(names, min(len(names), rng.randint(not self.unique, 2))) + self.unique
        keys = [arg for name in names for arg in ["@" + name, *rng.choice([[], ["ASC"], ["DESC"]])]]
        limit = ["LIMIT", rng.choice([0, 0, 1, 5]), rng.choice([1, 3, 12])]
        sort = ["SORTBY", len(keys), *keys]
        self.args += rng.choice([sort, sort + ["MAX", rng.choice([2, 12])], sort + limit, limit + sort])

    def change_rows(self):
        for _ in range(self.rng.choice([0, 1, 1, 2])):
            self.rng.choice([self.apply, self.apply, self.filter])()


def case(rng):
    """Returns an aggregation with a random pipeline."""
    index = rng.choice(["ah", "aj"])
    pipeline = Pipeline(rng, index == "aj")
    query, options = rng.choice(QUERIES), []
    if rng.random() < 0.2:
        nearest = f"({query})=>[KNN {rng.choice([1, 5, 30])} @v $v AS d]".replace("(*)", "*")
        query = rng.choice([nearest, "@v:[VECTOR_RANGE 3 $v]=>{$YIELD_DISTANCE_AS: d}"])
        # No two documents are equally far from this vector.
        options = ["PARAMS", 2, "v", vector(rng.choice([8, 11.0625])), "DIALECT", 2]
        pipeline.kinds["d"] = "number"
    if rng.random() < 0.8:
        pipeline.load()
    pipeline.change_rows()
    for _ in range(rng.choice([0, 0, 1, 1, 1, 2])):
        if rng.random() < 0.15:
            pipeline.sort()
        pipeline.group()
        pipeline.change_rows()
    pipeline.sort()
    if rng.random() < 0.2:
        pipeline.change_rows()
    request = lambda is_for_redis: ["FT.AGGREGATE", index, query, *(written(arg, is_for_redis) for arg in pipeline.args), *options]
    return [(request(False), request(True))]
