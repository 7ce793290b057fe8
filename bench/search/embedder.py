"""Embeds phrases from Python's docstrings and comments with all-MiniLM-L6-v2.

Usage: python embedder.py DIMENSIONS PART_SIZE FOLDER START...

Writes `part-START.npy` for each START. onnxruntime has no build for Python 3.15, so this program runs on 3.14
and imports nothing from pycluster.
"""

import random
import re
import sys
import sysconfig
from collections.abc import Callable, Sequence
from pathlib import Path

import numpy as np
import onnxruntime
from huggingface_hub import hf_hub_download
from numpy.typing import NDArray
from tokenizers import Tokenizer

MODEL = "Xenova/all-MiniLM-L6-v2"
BATCH_SIZE = 64
TEXT_SUFFIXES = {".py", ".pyi", ".txt", ".md", ".rst"}
# Four consecutive words are almost always prose rather than code.
PHRASE = re.compile(r"\b[A-Za-z][a-z]+(?: [a-z]+){3}\b")


def main(dimensions: int, part_size: int, folder: Path, starts: Sequence[int]) -> None:
    """Write the parts that begin at `starts`."""
    texts = phrases()
    if len(texts) < max(starts) + part_size:
        sys.exit(f"this Python installation has only {len(texts)} phrases: use a smaller --count")
    embed = embedder(dimensions)
    for start in starts:
        print(f"embedding phrases {start:,} to {start + part_size:,}", file=sys.stderr)
        partial = folder / f"part-{start}.partial.npy"
        np.save(partial, embed(texts[start : start + part_size]))
        partial.rename(folder / f"part-{start}.npy")


def phrases() -> list[str]:
    """The distinct phrases in this environment's source and text files, in a fixed random order."""
    found: set[str] = set()
    for root in (Path(sysconfig.get_path("stdlib")), Path(onnxruntime.__file__).parents[1]):
        for path in root.rglob("*"):
            if path.suffix in TEXT_SUFFIXES and "site-packages" not in path.relative_to(root).parts:
                found.update(phrase.lower() for phrase in PHRASE.findall(path.read_text(errors="replace")))
    ordered = sorted(found)
    random.Random(0).shuffle(ordered)
    return ordered


def embedder(dimensions: int) -> Callable[[Sequence[str]], NDArray[np.float32]]:
    """Download the model, and return a function that embeds texts on one thread."""
    tokenizer = Tokenizer.from_file(hf_hub_download(MODEL, "tokenizer.json"))
    tokenizer.padding = None
    encode = tokenizer.compile().encode
    options = onnxruntime.SessionOptions()
    options.intra_op_num_threads = 1
    session = onnxruntime.InferenceSession(hf_hub_download(MODEL, "onnx/model.onnx"), options)

    def embed(texts: Sequence[str]) -> NDArray[np.float32]:
        tokens = [encode(text).ids for text in texts]
        vectors = np.empty((len(texts), dimensions), np.float32)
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


if __name__ == "__main__":
    main(int(sys.argv[1]), int(sys.argv[2]), Path(sys.argv[3]), [int(start) for start in sys.argv[4:]])
