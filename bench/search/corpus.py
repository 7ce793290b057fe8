"""Synthetic documents with 50 words, a tag, a number and a vector. They are the same in every run."""

import itertools
import random

import attrs
import numpy as np
from numpy.typing import NDArray

type Vectors = NDArray[np.float32]

WORDS_PER_TEXT, VOCABULARY_SIZE, TAG_COUNT = 50, 50_000, 100
DIMENSIONS = 384
# Like embeddings, the vectors lie near a subspace. Independent elements would make every graph search fail.
SUBSPACE_DIMENSIONS, NOISE = 24, 0.5
SYLLABLES = [consonant + vowel for consonant in "bcdfglmnprstv" for vowel in "aeiou"]
# The stemmer removes these endings, so more than half of the words are indexed twice.
ENDINGS = ("", "", "", "", "s", "ed", "ing", "ation")
COMMON_WORD = "common"
"""The most frequent word, which 99 % of the documents contain."""


@attrs.frozen
class Document:
    """The fields of a document, except for its vector."""

    text: str
    tag: str
    number: int


def documents(count: int) -> list[Document]:
    """Return documents whose word frequencies follow Zipf's law."""
    rng, words = random.Random(0), {COMMON_WORD: None}
    while len(words) < VOCABULARY_SIZE:
        words["".join(rng.choices(SYLLABLES, k=rng.randint(2, 4))) + rng.choice(ENDINGS)] = None
    vocabulary = list(words)
    weights = list(itertools.accumulate(1 / rank for rank in range(1, VOCABULARY_SIZE + 1)))
    return [
        Document(
            text=" ".join(rng.choices(vocabulary, cum_weights=weights, k=WORDS_PER_TEXT)),
            tag=f"tag{rng.randrange(TAG_COUNT)}",
            number=rng.randrange(10_000),
        )
        for _ in range(count)
    ]


def vectors(count: int) -> Vectors:
    """Return one row of ``DIMENSIONS`` elements per document."""
    rng = np.random.default_rng(0)
    basis = rng.standard_normal((SUBSPACE_DIMENSIONS, DIMENSIONS), np.float32)
    points: Vectors = rng.standard_normal((count, SUBSPACE_DIMENSIONS), np.float32) @ basis
    points += NOISE * rng.standard_normal((count, DIMENSIONS), np.float32)
    return points
