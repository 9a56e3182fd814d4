"""Random searches. A case is a list of pairs: a request, and the same request for Redis Stack 7.4.

Where Redis 8 differs from 7.4, a case is made so that both agree:

* Redis 8 finds stems behind `-` and `~`, and not in a named field with NOSTEM. Such queries get VERBATIM.
* In dialect 2 it takes single quotes as double ones. 7.4 gets double quotes.
* It finds tags and numbers also within the reach of a text field with NOINDEX, which gets parentheses.
* It ignores the case of all letters, and not only of ASCII. 7.4 gets a small `ü`.

The cases also avoid three faults of 7.4:

* It loses parts of a longer union that has a stop word, or crashes. Such a query gets another word.
* For SLOP it looks at only one of the words with a stem. Such queries get VERBATIM.
* It misjudges `a -@t:b` behind the last document with `b` in that field. The last one has all words.

No case has one of the differences that docs/reference/search.md lists.
"""

import json

WORDS = ["tea", "teas", "green", "cup", "cups", "red", "running", "run", "ups", "up", "covid", "19", "über"]
ESCAPED_WORDS = [r"covid\-19", r"3\.5", r"\-19"]
TAGS = ["x", "y", "Red", "dark red", "ann@shop.example", "1.5", "-3", "Ann", "Ann ", "tea"]
DOCUMENT_COUNT = 16

# Each key has its own number `id`, so that the order of hits is defined.
FIELDS = "id NUMERIC SORTABLE,t TEXT,u TEXT NOSTEM,g TAG,c TAG CASESENSITIVE,n NUMERIC,off TAG NOINDEX,mute TEXT NOINDEX"

# The indexes for SORTBY and RETURN. No two documents have the same value, and one has none.
SORTED_FIELDS = "t TEXT SORTABLE,u TEXT SORTABLE UNF,g TAG,s TAG SORTABLE,c TAG CASESENSITIVE SORTABLE,n NUMERIC,m NUMERIC SORTABLE"
NAMES = ["Lee, Zoe", "lee", "Lee, abe", "Ann ", "bob", "Zed", "Émile"]
NUMBERS = ["1.50", "1e3", "-2", "0.0000001", "2.0", "1e15", "7"]


def schema(fields, root, suffix=""):
    """Returns the arguments of SCHEMA. A document calls each field by its name and the suffix."""
    named = [field.split() for field in fields.split(",")]
    return ["SCHEMA"] + [arg for name, *rest in named for arg in [root + name + suffix, "AS", name, *rest]]


def setup(rng):
    """Returns the requests that create the indexes and their documents."""
    requests = [
        ["FT.CREATE", "h", "PREFIX", 1, "h:", *schema(FIELDS, "")],
        ["FT.CREATE", "j", "ON", "JSON", "PREFIX", 1, "j:", *schema(FIELDS, "$.")],
        ["FT.CREATE", "sh", "PREFIX", 1, "sh:", *schema(SORTED_FIELDS, "")],
        ["FT.CREATE", "sa", "PREFIX", 1, "sa:", *schema(SORTED_FIELDS, "", "_")],
        ["FT.CREATE", "sj", "ON", "JSON", "PREFIX", 1, "sj:", *schema(SORTED_FIELDS, "$.")],
    ]
    for number in range(DOCUMENT_COUNT):
        # No phrase reaches from one field into the next, because `end` stands between them.
        words = WORDS + ESCAPED_WORDS + ["the", "covid-19", "Tea,"]
        document = {name: " ".join(rng.sample(words, rng.randint(1, 6)) + ["end"]) for name in "tu"}
        document |= {name: rng.sample(TAGS, rng.randint(1, 3)) for name in "gc"}
        document |= {"n": rng.choice([-3, 0, 1, 1.5, 4, 19]), "off": "x", "mute": "tea"}
        document = {"id": number} | {name: value for name, value in document.items() if rng.random() < 0.9}
        if number == DOCUMENT_COUNT - 1:
            document |= {name: " ".join(words + ["end"]) for name in "tu"}
        pairs = [(name, ",".join(it) if isinstance(it, list) else it) for name, it in document.items()]
        requests.append(["HSET", f"h:{number}", *(arg for pair in pairs for arg in pair)])
        requests.append(["JSON.SET", f"j:{number}", "$", json.dumps(document, ensure_ascii=False)])

    columns = {name: rng.sample(NAMES + [None], 8) for name in "tugsc"}
    columns |= {name: rng.sample(NUMBERS + [None], 8) for name in "nm"}
    for number in range(8):
        row = {name: column[number] for name, column in columns.items() if column[number]}
        for prefix, suffix in [("sh", ""), ("sa", "_")]:
            pairs = [arg for name, value in row.items() for arg in (name + suffix, value)]
            requests.append(["HSET", f"{prefix}:{number}", *pairs, "other", "1.0"])
        document = {name: json.loads(value) if name in "nm" else value for name, value in row.items()}
        document["other"] = rng.choice([None, True, 2.0, [1, None], {"a": "b"}])
        requests.append(["JSON.SET", f"sj:{number}", "$", json.dumps(document, ensure_ascii=False, separators=(",", ":"))])
    return requests


def escaped(text):
    return "".join(it if it.isalnum() else "\\" + it for it in text)


class Query:
    """Writes one query, and collects its parameters."""

    def __init__(self, rng, dialect):
        self.rng = rng
        self.dialect = dialect
        self.parameters = []

    def choose(self, both, only_second=()):
        """Calls one of the functions that the dialect has."""
        return self.rng.choice([*both, *(only_second if self.dialect == 2 else [])])()

    def parameter(self, value):
        name = f"p{len(self.parameters)}"
        self.parameters += [name, value]
        return "$" + name

    def word(self):
        return self.rng.choice(WORDS)

    def phrase(self):
        quote = self.rng.choice("\"'") if self.dialect == 2 else '"'
        return quote + " ".join(self.rng.sample(WORDS, self.rng.randint(1, 2))) + quote

    def term(self):
        rng = self.rng
        affix = rng.choice(["te", "cu", "ru", "ea", "19", "up"])
        return self.choose(
            [self.word] * 8
            + [
                lambda: "the",
                self.phrase,
                lambda: self.word().upper(),
                lambda: f"'{self.word()}'",
                lambda: rng.choice(ESCAPED_WORDS + ["covid-19", "-19", "3.5", "tea-cup", "tea,cup", "tea."]),
                lambda: rng.choice([f"{affix}*", f"{affix}*", f"*{affix}*", "*as", "*ps", "*19"]),
                lambda: rng.choice(["%tee%", "%gren%", "%cap%", "%uber%", "%%runin%%", "%%%kovitt%%%"]),
            ],
            [
                lambda: self.parameter(rng.choice(WORDS + ESCAPED_WORDS)),
                lambda: self.parameter(affix) + "*",
                lambda: f'"{affix}"*',
            ],
        )

    def tag(self):
        tag = self.rng.choice(TAGS)
        return self.choose(
            [lambda: escaped(tag)] * 3 + [lambda: self.rng.choice(["dark red", "1.5", "-3", "re*", "*ed", r"*\@sh*"])],
            [lambda: f'"{tag}"', lambda: self.parameter(tag), lambda: self.parameter(escaped(tag))],
        )

    def tags(self):
        tags = self.rng.choice(["|", " | "]).join(self.tag() for _ in range(self.rng.randint(1, 2)))
        return f"@{self.rng.choice(['g'] * 5 + ['c'] * 3 + ['off'])}:{{{tags}}}"

    def numbers(self):
        rng = self.rng
        low = rng.choice(["-inf", "-3", "(-3", "0", "(1", "1.5"])
        high = rng.choice(["+inf", "inf", "1", "(1.5", "4", "1e1"])
        return self.choose(
            [lambda: f"@n:[{low} {high}]"] * 2,
            [
                lambda: f"@n{rng.choice(['==', '!=', '<', '<=', '>', '>='])}{rng.choice([-3, 1, 1.5])}",
                lambda: f"@n:[{self.parameter(rng.choice([0, 1.5]))} {high}]",
            ],
        )

    def operand(self, depth, is_in_field):
        rng = self.rng
        kinds = [self.term] * 4
        if not is_in_field:
            kinds += [self.tags, self.tags, self.numbers]
        if depth > 0:
            inner = lambda: self.operand(depth - 1, is_in_field)
            kinds += [lambda: "-" + inner(), lambda: rng.choice("--~") + inner()]
            kinds += [lambda: f"({self.expression(depth - 1, is_in_field)})" + rng.choice([""] * 9 + ["=>{$weight:2}"])] * 2
            if not is_in_field:
                kinds += [lambda: f"@{rng.choice(['t'] * 5 + ['u', 't|u'])}:{self.operand(depth - 1, True)}"] * 3
                kinds += [lambda: f"(@mute:{self.term()})"] * (rng.random() < 0.3)
        return rng.choice(kinds)()

    def expression(self, depth, is_in_field=False):
        text = self.operand(depth, is_in_field)
        for _ in range(self.rng.choice([0, 1, 1, 2])):
            text += self.rng.choice([" ", " ", "|", " | "]) + self.operand(depth, is_in_field)
        return text

    def close_words(self):
        """Returns a query with SLOP or INORDER, and its options."""
        rng = self.rng
        words = rng.sample(["teas", "green", "cup", "red", "run", "covid", "(none|19)", "end"], rng.randint(2, 3))
        slop = rng.choice([None, 0, 1, 2, 4])
        is_in_order = slop is None or rng.random() < 0.5
        if rng.random() < 0.5:
            return " ".join(words), ["SLOP", slop] * (slop is not None) + ["INORDER"] * is_in_order
        attributes = [f"$slop: {slop}"] * (slop is not None) + [f"$inorder: {str(is_in_order).lower()}"]
        return f"({' '.join(words)})=>{{{'; '.join(attributes)}}}", []


def query(rng, dialect):
    """Returns a search for the keys that match a random query."""
    writer = Query(rng, dialect)
    text, options = writer.close_words() if rng.random() < 0.1 else (writer.expression(rng.randint(1, 2)), [])
    if text.count("|") > 1:
        text = text.replace("the", "cup")
    if options or any(part in text for part in ["-", "~", "@u:", "@mute:", "$inorder"]):
        options.append("VERBATIM")
    if writer.parameters:
        options += ["PARAMS", len(writer.parameters), *writer.parameters]
    options += ["NOCONTENT", "SORTBY", "id", "LIMIT", 0, DOCUMENT_COUNT] + ["DIALECT", 2] * (dialect == 2)
    index = rng.choice("hj")
    for_redis = text.replace("'", '"') if dialect == 2 else text
    for_redis = for_redis.replace("Ü", "ü")
    return [(["FT.SEARCH", index, text, *options], ["FT.SEARCH", index, for_redis, *options])]


def page(rng):
    """Returns a search for sorted hits with their content."""
    index = rng.choice(["sh", "sa", "sj", "sj"])
    request = ["FT.SEARCH", index, "*", "SORTBY", rng.choice("tugscnm"), rng.choice(["ASC", "DESC"])]
    if rng.random() < 0.4:
        # Redis orders the fields of a hash by those of earlier hits, so this page has one hit.
        request += ["LIMIT", rng.randrange(8), 1]
    else:
        names = [*"tugscnm", "__key", "none"] + (["$.other", "$.n"] if index == "sj" else ["other", "n_"])
        returned = rng.sample(names, rng.randint(1, 2)) + ["AS", "alias"] * (rng.random() < 0.2)
        request += ["RETURN", len(returned), *returned, "LIMIT", rng.randrange(6), 3]
    return [(request, request)]
