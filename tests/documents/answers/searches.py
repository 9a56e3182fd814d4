"""Random searches. A case is a list of pairs: a request, and the same request for Redis Stack 7.4.

Where Redis 8 differs from 7.4, a case is made so that both agree:

* Redis 8 finds stems behind `-` and `~`, and not in a named field with NOSTEM. Such queries get VERBATIM.
* In dialect 2 it takes single quotes as double ones. 7.4 gets double quotes.
* It finds tags and numbers also within the reach of a text field with NOINDEX, which gets parentheses.
* It ignores the case of all letters, and not only of ASCII. 7.4 gets a small `ü`.

The cases also avoid five faults of 7.4:

* It loses parts of a longer union that has a stop word, or crashes. Such a query gets another word.
* For SLOP it looks at only one of the words with a stem. Such queries get VERBATIM.
* It misjudges `a -@t:b` behind the last document with `b` in that field. The last one has all words.
* With GEOFILTER it misjudges phrases, SLOP and INORDER. Such queries get none.
* In an intersection it sometimes scores only one part of a union, or one form of a word. Scored
  intersections get VERBATIM, and no unions.

The scores of BM25STD are not compared.

No case has one of the differences that docs/reference/search.md lists.
"""

import json
import struct

WORDS = ["tea", "teas", "green", "cup", "cups", "red", "running", "run", "ups", "up", "covid", "19", "über"]
ESCAPED_WORDS = [r"covid\-19", r"3\.5", r"\-19"]
TAGS = ["x", "y", "Red", "dark red", "ann@shop.example", "1.5", "-3", "Ann", "Ann ", "tea"]
DOCUMENT_COUNT = 16

# Each key has its own number `id`, so that the order of hits is defined.
FIELDS = (
    "id NUMERIC SORTABLE,t TEXT,u TEXT NOSTEM,g TAG,c TAG CASESENSITIVE,n NUMERIC INDEXMISSING,off TAG NOINDEX,mute TEXT NOINDEX,"
    "e TAG INDEXEMPTY INDEXMISSING,w TEXT INDEXEMPTY INDEXMISSING,p GEO INDEXMISSING"
)
PLACES = [(13.405, 52.52), (13.06, 52.39), (2.35, 48.86), (-0.12, 51.5), (179.99, -16.8), (-179.99, -16.8), (15.6, 78.2)]

# The index for scores.
SCORED_FIELDS = "id NUMERIC SORTABLE,t TEXT WEIGHT 5,u TEXT WEIGHT 0.5,g TAG,n NUMERIC"
SCORED_WORDS = ["tea", "teas", "green", "cup", "cups", "red", "running", "runs", "covid", "blue"]

# Each type of number with its format for `struct`. BFLOAT16 is the upper half of a FLOAT32.
NUMBER_TYPES = {"FLOAT16": "e", "BFLOAT16": "f", "FLOAT32": "f", "FLOAT64": "d"}
METRICS = ["L2", "IP", "COSINE"]

# The indexes for SORTBY and RETURN. No two documents have the same value, and one has none.
SORTED_FIELDS = "t TEXT SORTABLE,u TEXT SORTABLE UNF,g TAG,s TAG SORTABLE,c TAG CASESENSITIVE SORTABLE,n NUMERIC,m NUMERIC SORTABLE,x TEXT"
NAMES = ["Lee, Zoe", "lee", "Lee, abe", "Ann ", "bob", "Zed", "Émile"]
TITLES = [f"The rise and fall of the {it}" for it in ["Roman empire", "house", "House", "", "third"]] + ["a", "Zed"]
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
        document |= {"e": rng.choice([[""], ["x"], ["x", ""], [" "]]), "w": rng.choice(["", "", " ", "blank"])}
        document |= {"p": rng.choice([",", " ", ", "]).join(map(str, rng.choice(PLACES)))}
        document = {"id": number} | {name: value for name, value in document.items() if rng.random() < 0.9}
        if number == DOCUMENT_COUNT - 1:
            document |= {name: " ".join(words + ["end"]) for name in "tu"}
        pairs = [(name, ",".join(it) if isinstance(it, list) else it) for name, it in document.items()]
        requests.append(["HSET", f"h:{number}", *(arg for pair in pairs for arg in pair)])
        requests.append(["JSON.SET", f"j:{number}", "$", json.dumps(document, ensure_ascii=False)])

    columns = {name: rng.sample(NAMES + [None], 8) for name in "tugsc"}
    columns |= {name: rng.sample(NUMBERS + [None], 8) for name in "nm"}
    columns["x"] = rng.sample(TITLES + [None], 8)
    for number in range(8):
        row = {name: column[number] for name, column in columns.items() if column[number]}
        for prefix, suffix in [("sh", ""), ("sa", "_")]:
            pairs = [arg for name, value in row.items() for arg in (name + suffix, value)]
            requests.append(["HSET", f"{prefix}:{number}", *pairs, "other", "1.0"])
        document = {name: json.loads(value) if name in "nm" else value for name, value in row.items()}
        document["other"] = rng.choice([None, True, 2.0, [1, None], {"a": "b"}])
        requests.append(["JSON.SET", f"sj:{number}", "$", json.dumps(document, ensure_ascii=False, separators=(",", ":"))])
    requests += scored_setup(rng) + vector_setup(rng)
    # If there are keys, Redis scans them later, and then counts newer documents twice in its scores.
    return sorted(requests, key=lambda request: request[0] != "FT.CREATE")


def scored_setup(rng):
    requests = [["FT.CREATE", "scored", "PREFIX", 1, "scored:", "SCORE", 0.5, *schema(SCORED_FIELDS, "")]]
    for number in range(DOCUMENT_COUNT):
        texts = [arg for name in "tu" for arg in (name, " ".join(rng.choices(SCORED_WORDS, k=rng.randint(1, 5)) + ["end"]))]
        tags = ",".join(rng.sample("xyz", rng.randint(1, 2)))
        requests.append(["HSET", f"scored:{number}", "id", number, *texts, "g", tags, "n", rng.randrange(3)])
    return requests


def vector(rng, number_type):
    """Returns three numbers whose bytes are ASCII, as a text and as a list."""
    code = NUMBER_TYPES[number_type]
    size = struct.calcsize(code)
    # The two highest bytes vary, so the numbers lie between 0.1 and 16.
    highest = {"e": [0x30, 0x3C, 0x42], "f": [0x3E, 0x3F, 0x40], "d": [0x40]}[code]
    numbers = [bytes(size - 2) + bytes([rng.randrange(0x30), rng.choice(highest)]) for _ in range(3)]
    text = b"".join(it[2:] if number_type == "BFLOAT16" else it for it in numbers).decode()
    return text, [struct.unpack("<" + code, it)[0] for it in numbers]


def vector_setup(rng):
    """Returns two indexes with a field for each type of number and each metric."""
    fields = ",".join(f"{it}_{metric} VECTOR FLAT 6 TYPE {it} DIM 3 DISTANCE_METRIC {metric}" for it in NUMBER_TYPES for metric in METRICS)
    requests = [
        ["FT.CREATE", "vh", "PREFIX", 1, "vh:", *schema(fields, "")],
        ["FT.CREATE", "vj", "ON", "JSON", "PREFIX", 1, "vj:", *schema(fields, "$.")],
    ]
    for number in range(6):
        vectors = {f"{it}_{metric}": vector(rng, it) for it in NUMBER_TYPES for metric in METRICS}
        requests.append(["HSET", f"vh:{number}", *(arg for name, (text, _) in vectors.items() for arg in (name, text))])
        # These numbers must be rounded.
        document = {name: [round(it + rng.random(), 3) for it in numbers] for name, (_, numbers) in vectors.items()}
        requests.append(["JSON.SET", f"vj:{number}", "$", json.dumps(document, separators=(",", ":"))])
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

    def circle(self):
        """Returns a longitude, a latitude, a radius and its unit."""
        rng = self.rng
        centre = [round(it + rng.choice([0, 0, 0.005, -0.005]), 3) for it in rng.choice(PLACES)]
        return [*centre, rng.choice([0.5, 3, 30, 400, 1000]), rng.choice(["m", "km", "km", "KM", "mi", "ft"])]

    def place_or_absence(self):
        rng = self.rng
        return self.choose(
            [lambda: f"@p:[{' '.join(map(str, self.circle()))}]"],
            [
                lambda: f"@p:[{' '.join(map(self.parameter, self.circle()))}]",
                lambda: f"{rng.choice(['ismissing', 'ISMISSING'])}(@{rng.choice('ewnp')})",
                lambda: f"ismissing(@{rng.choice('ewnp')})",
                lambda: rng.choice(['@e:{""}', '@e:{x | ""}', '@w:""', '@w:(""|blank)', '@t|w:""']),
                lambda: rng.choice(["@e:{%s}", "@w:%s"]) % self.parameter(""),
            ],
        )

    def operand(self, depth, is_in_field):
        rng = self.rng
        kinds = [self.term] * 4
        if not is_in_field:
            kinds += [self.tags, self.tags, self.numbers, self.place_or_absence]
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
    is_close = "SLOP" in options or "INORDER" in options or any(part in text for part in ["$inorder", '"', "'"])
    if rng.random() < 0.05 and not is_close:
        options += ["GEOFILTER", "p", *writer.circle()]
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
    request = ["FT.SEARCH", index, "*", "SORTBY", rng.choice("tugscnmxx"), rng.choice(["ASC", "DESC"])]
    if rng.random() < 0.4:
        # Redis orders the fields of a hash by those of earlier hits, so this page has one hit.
        request += ["LIMIT", rng.randrange(8), 1]
    else:
        names = [*"tugscnmx", "__key", "none"] + (["$.other", "$.n"] if index == "sj" else ["other", "n_"])
        returned = rng.sample(names, rng.randint(1, 2)) + ["AS", "alias"] * (rng.random() < 0.2)
        request += ["RETURN", len(returned), *returned, "LIMIT", rng.randrange(6), 3]
    return [(request, request)]


def scores(rng):
    """Returns a search for the scores of its hits."""
    scorer = rng.choice(["TFIDF", "TFIDF.DOCNORM", "BM25", "DISMAX"] * 3 + ["DOCSCORE"])
    words = rng.sample(SCORED_WORDS, 6)
    # 7.4 ignores the weight of a single word in BM25.
    weight = "=>{$weight: %s}" % rng.choice([0.5, 2]) * (scorer != "BM25")
    kinds = [words.pop] * 4 + [
        lambda: f"(@{rng.choice('tu')}:{words.pop()})",
        lambda: f"({words.pop()}{weight})",
        lambda: f"@g:{{{rng.choice('xyz')}}}",
        lambda: "@n:[1 2]",
    ]
    parts = [rng.choice(kinds)() for _ in range(rng.randint(1, 3))]
    text = rng.choice(
        [" ".join(parts)] * 3
        + [f"({' '.join(parts)})=>{{$weight: 2}}" if len(parts) > 1 else "*", "|".join(rng.sample(SCORED_WORDS, 3))]
        + [f"{parts[0]} {rng.choice('-~')}{rng.choice(SCORED_WORDS)}", '"%s end"' % rng.choice(SCORED_WORDS)]
        + ["@g:{x|y}", "(red blue)|green"]
    )
    is_intersection = text != parts[0] and "|" not in text
    options = ["VERBATIM"] * (is_intersection or rng.random() < 0.3)
    # 7.4 gives some hits the score 0 once its page is full, so the page has all.
    options += ["WITHSCORES", "SCORER", scorer, "NOCONTENT", "SORTBY", "id", "LIMIT", 0, DOCUMENT_COUNT, "DIALECT", rng.choice([1, 2])]
    request = ["FT.SEARCH", "scored", text, *options]
    return [(request, request)]


def neighbours(rng):
    """Returns a search by distance."""
    number_type, metric = rng.choice(list(NUMBER_TYPES)), rng.choice(METRICS)
    field = f"@{number_type}_{metric}"
    radius = {"L2": 20, "IP": 0, "COSINE": 0.1}[metric]
    text = rng.choice([f"*=>[KNN 3 {field} $v AS d]", f"{field}:[VECTOR_RANGE {radius} $v]=>{{$YIELD_DISTANCE_AS: d}}"])
    # The last digits of a cosine depend on the processor for which Redis is built.
    content = ["NOCONTENT"] if metric == "COSINE" else ["RETURN", 1, "d"]
    request = ["FT.SEARCH", rng.choice(["vh", "vj"]), text, "PARAMS", 2, "v", vector(rng, number_type)[0], "SORTBY", "d", *content, "DIALECT", 2]
    return [(request, request)]
