# mem0's store for Valkey, and Haystack's, which uses GLIDE. The argument is an application's address.
import asyncio
import sys
import zlib
from unittest import TestCase
from urllib.parse import urlsplit

import valkey
from haystack import Document
from haystack.utils import Secret
from haystack_integrations.components.retrievers.valkey import ValkeyEmbeddingRetriever
from haystack_integrations.document_stores.valkey import ValkeyDocumentStore
from mem0.vector_stores.valkey import ValkeyDB

expect = TestCase()
url = sys.argv[1]
DIMENSION = 64
TEXTS = ["likes green tea", "writes storage engines", "likes black coffee"]


def embed(text):
    """A fixed embedding: texts are near if they share words."""
    vector = [0.0] * DIMENSION
    for word in text.split():
        vector[zlib.crc32(word.encode()) % DIMENSION] += 1.0
    return vector


def mem0_store():
    ann, bob = {"user_id": "ann@shop.example"}, {"user_id": "bob-2"}
    for index_type in ["hnsw", "flat"]:
        store = ValkeyDB(url, f"memories-{index_type}", DIMENSION, index_type=index_type)
        payloads = [{"data": text, **user} for text, user in zip(TEXTS, [ann, ann, bob], strict=True)]
        store.insert([embed(text) for text in TEXTS], payloads, ["tea", "work", "coffee"])
        # A second instance finds the index.
        store = ValkeyDB(url, f"memories-{index_type}", DIMENSION, index_type=index_type)
        expect.assertEqual([found.id for found in store.search("", embed("likes black coffee"), top_k=2)], ["coffee", "tea"])
        expect.assertEqual([found.id for found in store.search("", embed("likes black coffee"), filters=ann)], ["tea", "work"])
        store.update("coffee", embed("sails boats"), {"data": "sails boats", **bob})
        expect.assertEqual(store.get("coffee").payload["data"], "sails boats")
        expect.assertEqual([found.id for found in store.list(filters=bob)[0]], ["coffee"])
        store.delete("tea")
        expect.assertEqual([found.id for found in store.search("", embed("likes tea"), filters=ann)], ["work"])
        expect.assertEqual(int(store.col_info()["num_docs"]), 2)
        store.reset()
        store.delete_col()
        expect.assertEqual(list(store.list_cols()), [])


def document_store(name):
    address = urlsplit(url)
    return ValkeyDocumentStore(
        [(address.hostname, address.port)],
        username=Secret.from_token(address.username),
        password=Secret.from_token(address.password),
        # The default of half a second is too short for a busy machine.
        request_timeout=30_000,
        index_name=name,
        embedding_dim=DIMENSION,
        metadata_fields={"kind": str, "year": int},
    )


def haystack_store():
    store = document_store("documents")
    metas = [{"kind": "food", "year": 1}, {"kind": "day job", "year": 2}, {"kind": "food", "year": 3}]
    documents = [Document(content=text, embedding=embed(text), meta=meta) for text, meta in zip(TEXTS, metas, strict=True)]
    expect.assertEqual((store.write_documents(documents), store.count_documents()), (3, 3))
    retriever = ValkeyEmbeddingRetriever(document_store=store, top_k=2)
    found = retriever.run(embed("likes black coffee"))["documents"]
    expect.assertEqual([document.content for document in found], [TEXTS[2], TEXTS[0]])

    is_food = {"field": "meta.kind", "operator": "==", "value": "food"}
    is_early = {"field": "meta.year", "operator": "<", "value": 3}
    early_food = {"operator": "AND", "conditions": [is_food, is_early]}
    found = retriever.run(embed("likes black coffee"), filters=early_food)["documents"]
    expect.assertEqual([document.content for document in found], [TEXTS[0]])
    found = store.filter_documents({"field": "meta.kind", "operator": "!=", "value": "food"})
    expect.assertEqual([document.meta for document in found], [metas[1]])
    expect.assertEqual(store.update_by_filter(early_food, {"year": 9}), 1)
    expect.assertEqual(store.get_metadata_field_min_max("year"), {"min": 2, "max": 9})
    expect.assertEqual((store.delete_by_filter(is_food), store.count_documents()), (2, 1))
    # The next call only drops the index, and the index of the next store covers all keys.
    store.delete_documents([documents[1].id])
    store.delete_all_documents()
    expect.assertEqual(valkey.from_url(url).execute_command("FT._LIST"), [])
    store.close()


def async_haystack_store():
    async def use():
        store = document_store("async")
        await store.write_documents_async([Document(content=text, embedding=embed(text)) for text in TEXTS])
        found = await ValkeyEmbeddingRetriever(document_store=store, top_k=1).run_async(embed("storage engines"))
        expect.assertEqual([document.content for document in found["documents"]], [TEXTS[1]])
        expect.assertEqual(await store.count_documents_async(), 3)
        await store.delete_all_documents_async()
        await store.close_async()

    asyncio.run(use())


for use in [mem0_store, haystack_store, async_haystack_store]:
    use()
    print("ok", use.__name__)
