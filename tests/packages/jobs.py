"""Job functions for the job queue workers."""


def add(first, second):
    return first + second


def fail():
    raise ValueError("as it should")


noted: list[int] = []


def note(number):
    noted.append(number)
