"""Declarative benchmark definitions: the benchmark types, and tables of benchmarks with floors and
targets.
"""
