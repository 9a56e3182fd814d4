# LangGraph's checkpointer and store, LangChain's caches, vector store and history, RedisVL, and redis-om. run.sh explains the arguments.
import asyncio
import operator
import sys
import zlib
from typing import Annotated, TypedDict
from unittest import TestCase

from langchain_core.embeddings import Embeddings
from langchain_core.outputs import Generation
from langchain_redis import RedisCache, RedisChatMessageHistory, RedisConfig, RedisSemanticCache, RedisVectorStore
from langgraph.checkpoint.redis import AsyncRedisSaver, RedisSaver, ShallowRedisSaver
from langgraph.graph import START, StateGraph
from langgraph.store.redis import RedisStore
from redis import Redis
from redis_om import EmbeddedJsonModel, Field, HashModel, JsonModel, Migrator
from redisvl.extensions.router import Route, SemanticRouter
from redisvl.index import SearchIndex
from redisvl.query import AggregateHybridQuery, HybridQuery
from redisvl.query.filter import Num, Tag
from redisvl.utils.vectorize import CustomVectorizer

expect = TestCase()
url = sys.argv[1]
DIMENSION = 64


class WordCounts(Embeddings):
    """A fixed embedding: texts are near if they share words."""

    def embed_query(self, text):
        vector = [0.0] * DIMENSION
        for word in text.lower().split():
            vector[zlib.crc32(word.encode()) % DIMENSION] += 1.0
        return vector

    def embed_documents(self, texts):
        return [self.embed_query(text) for text in texts]


class Conversation(TypedDict):
    words: Annotated[list[str], operator.add]
    count: int


def agent(saver):
    graph = StateGraph(Conversation)
    graph.add_node("count", lambda state: {"count": len(state["words"])})
    graph.add_edge(START, "count")
    return graph.compile(checkpointer=saver)


def thread(name):
    return {"configurable": {"thread_id": name}}


def say(word):
    with RedisSaver.from_conn_string(url) as saver:
        saver.setup()
        graph = agent(saver)
        words = graph.invoke({"words": [word]}, thread("user-1"))["words"]
        # The history comes from a search. Each turn has three checkpoints.
        expect.assertEqual(len(list(graph.get_state_history(thread("user-1")))), 3 * len(words))
        return " ".join(words)


def checkpointer():
    expect.assertEqual([say("one"), say("two")], ["one", "one two"])
    with RedisSaver.from_conn_string(url) as saver:
        saver.setup()
        graph = agent(saver)
        history = list(graph.get_state_history(thread("user-1")))
        expect.assertEqual([state.metadata["step"] for state in history], [4, 3, 2, 1, 0, -1])
        expect.assertEqual(graph.invoke({"words": ["fork"]}, history[3].config)["words"], ["one", "fork"])
        expect.assertEqual(len(list(saver.list(thread("user-1"), filter={"source": "input"}))), 3)
        saver.delete_thread("user-1")
        expect.assertEqual(list(saver.list(thread("user-1"))), [])


def shallow_checkpointer():
    with ShallowRedisSaver.from_conn_string(url) as saver:
        saver.setup()
        graph = agent(saver)
        graph.invoke({"words": ["a"]}, thread("shallow"))
        expect.assertEqual(graph.invoke({"words": ["b"]}, thread("shallow")), {"words": ["a", "b"], "count": 2})


def async_checkpointer():
    async def talk():
        async with AsyncRedisSaver.from_conn_string(url) as saver:
            graph = agent(saver)
            await graph.ainvoke({"words": ["a"]}, thread("async"))
            expect.assertEqual((await graph.ainvoke({"words": ["b"]}, thread("async")))["count"], 2)
            expect.assertEqual(len([state async for state in graph.aget_state_history(thread("async"))]), 6)

    asyncio.run(talk())


def store():
    index = {"dims": DIMENSION, "embed": WordCounts(), "fields": ["text"]}
    with RedisStore.from_conn_string(url, index=index) as memory:
        memory.setup()
        memory.put(("users", "ann"), "food", {"text": "likes green tea"})
        memory.put(("users", "ann"), "work", {"text": "writes storage engines"})
        memory.put(("users", "bob"), "food", {"text": "likes black coffee"})
        expect.assertEqual(memory.get(("users", "bob"), "food").value, {"text": "likes black coffee"})
        expect.assertEqual([item.key for item in memory.search(("users", "ann"), query="storage engines")], ["work", "food"])
        expect.assertEqual(len(memory.search(("users",))), 3)
        expect.assertEqual(memory.list_namespaces(prefix=("users",)), [("users", "ann"), ("users", "bob")])
        memory.delete(("users", "ann"), "food")
        expect.assertIsNone(memory.get(("users", "ann"), "food"))


def exact_cache():
    cache = RedisCache(redis_url=url)
    cache.update("2 + 2", "model", [Generation(text="4")])
    expect.assertEqual(cache.lookup("2 + 2", "model")[0].text, "4")
    cache.clear()
    expect.assertIsNone(cache.lookup("2 + 2", "model"))


def semantic_cache():
    cache = RedisSemanticCache(embeddings=WordCounts(), redis_url=url, distance_threshold=0.2)
    cache.update("what is the capital of France", "model", [Generation(text="Paris")])
    expect.assertEqual(cache.lookup("what is the capital of France please", "model")[0].text, "Paris")
    expect.assertIsNone(cache.lookup("how far away are stars", "model"))
    # A second instance compares its schema with the reply to FT.INFO.
    RedisSemanticCache(embeddings=WordCounts(), redis_url=url).clear()
    expect.assertIsNone(cache.lookup("what is the capital of France", "model"))


def vector_store():
    texts = ["red apples grow", "green apples fall", "blue whales sing"]
    metadata = [{"kind": "fruit", "year": 1}, {"kind": "fruit", "year": 2}, {"kind": "animal", "year": 3}]
    fields = [{"name": "kind", "type": "tag"}, {"name": "year", "type": "numeric"}]
    for storage, algorithm in [("hash", "FLAT"), ("json", "HNSW")]:
        name = f"texts-{storage}"
        config = RedisConfig(index_name=name, redis_url=url, metadata_schema=fields, storage_type=storage, indexing_algorithm=algorithm)
        vectors = RedisVectorStore(WordCounts(), config=config)
        ids = vectors.add_texts(texts, metadata)
        nearest, distance = vectors.similarity_search_with_score("blue whales sing", k=1)[0]
        expect.assertEqual((nearest.page_content, round(distance, 5)), (texts[2], 0))
        found = vectors.similarity_search("red apples", filter=(Tag("kind") == "fruit") & (Num("year") > 1))
        expect.assertEqual([document.page_content for document in found], [texts[1]])
        expect.assertEqual(len(vectors.max_marginal_relevance_search("apples", k=2)), 2)
        again = RedisVectorStore.from_existing_index(name, WordCounts(), redis_url=url)
        expect.assertEqual(again.similarity_search("green apples fall", k=1)[0].page_content, texts[1])
        vectors.delete(ids[:1])
        expect.assertEqual(len(vectors.similarity_search("apples", k=5)), 2)
        vectors.index.delete(drop=True)


def chat_history():
    history = RedisChatMessageHistory("session-1", redis_url=url)
    history.add_user_message("Where do penguins live?")
    history.add_ai_message("Mostly in Antarctica.")
    expect.assertEqual([message.type for message in history.messages], ["human", "ai"])
    expect.assertEqual([found["content"] for found in history.search_messages("penguin")], ["Where do penguins live?"])
    history.clear()
    expect.assertEqual(len(history), 0)


def router():
    routes = [
        Route(name="tea", references=["green tea", "a pot of tea"], distance_threshold=0.6),
        Route(name="whales", references=["blue whales sing"], distance_threshold=0.6),
    ]
    vectorizer = CustomVectorizer(lambda text, **_: WordCounts().embed_query(text))
    topics = SemanticRouter(name="topics", routes=routes, vectorizer=vectorizer, redis_url=url)
    for method in ["avg", "min", "sum"]:
        expect.assertEqual(topics("whales sing", aggregation_method=method).name, "whales")
    expect.assertIsNone(topics("red apples").name)
    expect.assertEqual([match.name for match in topics.route_many("green tea whales sing", max_k=2)], ["tea", "whales"])
    topics.delete()


def hybrid_queries():
    fields = [{"name": "text", "type": "text"}, {"name": "kind", "type": "tag"}]
    fields.append({"name": "place", "type": "vector", "attrs": {"dims": DIMENSION, "algorithm": "flat", "distance_metric": "cosine"}})
    index = SearchIndex.from_dict({"index": {"name": "notes", "prefix": "note", "storage_type": "json"}, "fields": fields}, redis_url=url)
    index.create()
    texts = ["red apples grow", "green apples fall", "blue whales sing"]
    index.load([{"text": text, "kind": "old", "place": WordCounts().embed_query(text)} for text in texts])
    # The words speak for one text, and the vector for another.
    for alpha, best in [(0.1, texts[2]), (0.9, texts[0])]:
        vector = WordCounts().embed_query(texts[0])
        query = AggregateHybridQuery("whales", "text", vector, "place", filter_expression=Tag("kind") == "old", alpha=alpha, return_fields=["text"], stopwords=None)
        found = index.query(query)
        expect.assertEqual((len(found), found[0]["text"]), (3, best))
        options = {"combination_method": "LINEAR", "linear_alpha": 1 - alpha, "yield_combined_score_as": "score", "vector_search_method": "KNN"}
        found = index.query(HybridQuery("whales", "text", vector, "place", filter_expression=Tag("kind") == "old", return_fields=["text"], stopwords=None, **options))
        expect.assertEqual((len(found), found[0]["text"], set(found[0])), (3, best, {"text", "score"}))
    expect.assertEqual(len(index.query(HybridQuery("whales", "text", vector, "place", stopwords=None))), 3)
    # This finds its keys with a cursor.
    index.update_by_filter(Tag("kind") == "old", {"kind": "new"}, batch_size=1)
    expect.assertEqual(index.search("@kind:{new}").total, 3)
    index.delete(drop=True)


class Address(EmbeddedJsonModel, index=True):
    city: str = Field(index=True)


class Customer(JsonModel, index=True):
    name: str = Field(index=True)
    age: int = Field(index=True, sortable=True)
    bio: str = Field(index=True, full_text_search=True)
    skills: list[str] = Field(index=True)
    address: Address


class Product(HashModel, index=True):
    name: str = Field(index=True)
    price: float = Field(index=True, sortable=True)


def object_mapping():
    Migrator().run()
    Customer(name="Ann Lee", age=30, bio="loves running", skills=["rust", "go"], address=Address(city="New York")).save()
    Customer(name="Bob", age=40, bio="reads books", skills=["go"], address=Address(city="Paris")).save()
    for condition, names in [
        (Customer.name == "Ann Lee", ["Ann Lee"]),
        ((Customer.age > 30) | (Customer.address.city == "New York"), ["Bob", "Ann Lee"]),
        ((Customer.skills << ["go"]) & ~(Customer.age == 30), ["Bob"]),
        (Customer.bio % "run", ["Ann Lee"]),
        (Customer.name.endswith("ob"), ["Bob"]),
    ]:
        expect.assertEqual([customer.name for customer in Customer.find(condition).sort_by("-age").all()], names)
    Product.add([Product(name=f"item {number}", price=number / 2) for number in range(30)])
    expect.assertEqual([product.price for product in Product.find(Product.price >= 14).sort_by("price").all()], [14, 14.5])
    Product.find(Product.price < 10).delete()
    expect.assertEqual(Product.find().count(), 10)


def plain_client():
    for protocol in [2, 3]:
        client = Redis.from_url(url, protocol=protocol)
        client.execute_command("FT.CREATE", "plain", "PREFIX", 1, "plain:", "SCHEMA", "title", "TEXT")
        client.hset("plain:1", "title", "hello world")
        expect.assertIn("hello world", str(client.ft("plain").search("hello")))
        expect.assertIn("num_docs", str(client.ft("plain").info()))
        client.ft("plain").dropindex(delete_documents=True)
        expect.assertFalse(client.exists("plain:1"))


if sys.argv[2] == "say":
    print(say(sys.argv[3]))
else:
    uses = [checkpointer, shallow_checkpointer, async_checkpointer, store, exact_cache, semantic_cache]
    for use in [*uses, vector_store, chat_history, router, hybrid_queries, object_mapping, plain_client]:
        use()
        print("ok", use.__name__)
