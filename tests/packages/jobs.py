"""Job functions for the job queue workers."""


def add(first, second):
    return first + second


def fail():
    raise ValueError("expected failure")


processed: list[int] = []


def record(number):
    processed.append(number)
