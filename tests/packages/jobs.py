"""Job functions for the job queue workers."""


def add(first, second):
    return first + second


def fail():
    raise ValueError("expected failure")


noted: list[int] = []


def note(number):
    noted.append(number)
