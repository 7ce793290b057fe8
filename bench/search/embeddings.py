"""Real embeddings: all-MiniLM-L6-v2 on phrases from Python's docstrings and comments."""

import random
import re
import sysconfig
from collections.abc import Callable, Sequence
from pathlib import Path

import numpy as np
import onnxruntime
from huggingface_hub import hf_hub_download
from tokenizers import Tokenizer

from pycluster.bench.entry_point import log
from pycluster.bench.errors import BenchError
from pycluster.bench.search.corpus import DIMENSIONS, Vectors
from pycluster.bench.servers import REPOSITORY_ROOT

MODEL = "Xenova/all-MiniLM-L6-v2"
CACHE = REPOSITORY_ROOT / "build/bench-search/embeddings"
# Embedding costs minutes, so the results are cached in parts, and an interrupted run resumes.
PART_SIZE = 5_000
BATCH_SIZE = 64
# Four consecutive words are almost always prose rather than code.
PHRASE = re.compile(r"\b[A-Za-z][a-z]+(?: [a-z]+){3}\b")


def load(count: int) -> Vectors:
    """Return ``count`` distinct unit vectors, and compute those that `CACHE` lacks."""
    CACHE.mkdir(parents=True, exist_ok=True)
    parts = {start: CACHE / f"part-{start}.npy" for start in range(0, count, PART_SIZE)}
    if missing := {start: path for start, path in parts.items() if not path.exists()}:
        texts, embed = phrases(), embedder()
        if len(texts) < len(parts) * PART_SIZE:
            raise BenchError(f"this Python installation has only {len(texts)} phrases: use a smaller --count")
        for start, path in missing.items():
            log(f"embedding phrases {start:,} to {start + PART_SIZE:,} of {count:,}")
            partial = path.with_suffix(".partial.npy")
            np.save(partial, embed(texts[start : start + PART_SIZE]))
            partial.rename(path)
    return np.concatenate([np.load(path) for path in parts.values()])[:count]


def phrases() -> list[str]:
    """The distinct phrases in the standard library and the benchmark's libraries, in a fixed random order."""
    found: set[str] = set()
    for root in (Path(sysconfig.get_path("stdlib")), Path(onnxruntime.__file__).parents[1]):
        for path in root.rglob("*.py"):
            if "site-packages" not in path.relative_to(root).parts:
                found.update(phrase.lower() for phrase in PHRASE.findall(path.read_text(errors="replace")))
    ordered = sorted(found)
    random.Random(0).shuffle(ordered)
    return ordered


def embedder() -> Callable[[Sequence[str]], Vectors]:
    """Download the model, and return a function that embeds texts on one thread."""
    tokenizer = Tokenizer.from_file(hf_hub_download(MODEL, "tokenizer.json"))
    tokenizer.no_padding()
    options = onnxruntime.SessionOptions()
    options.intra_op_num_threads = 1
    session = onnxruntime.InferenceSession(hf_hub_download(MODEL, "onnx/model.onnx"), options)

    def embed(texts: Sequence[str]) -> Vectors:
        tokens = [tokenizer.encode(text).ids for text in texts]
        vectors = np.empty((len(texts), DIMENSIONS), np.float32)
        # A batch holds texts of equal length, so that it needs no padding.
        for length in {len(ids) for ids in tokens}:
            rows = [row for row, ids in enumerate(tokens) if len(ids) == length]
            for start in range(0, len(rows), BATCH_SIZE):
                batch = rows[start : start + BATCH_SIZE]
                ids = np.array([tokens[row] for row in batch], np.int64)
                inputs = {
                    "input_ids": ids,
                    "attention_mask": np.ones_like(ids),
                    "token_type_ids": np.zeros_like(ids),
                }
                vectors[batch] = session.run(None, inputs)[0].mean(axis=1)
        vectors /= np.linalg.norm(vectors, axis=1, keepdims=True)
        return vectors

    return embed
