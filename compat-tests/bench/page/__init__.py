"""docs/BENCHMARKS.md, its plots and README's table of results, for `scripts/bench --page`.

`sections` lists the benchmarks, `publishing` runs them and writes the files, `text` formats the results, `plot` draws
them, and `template.txt` holds the prose that belongs to no single benchmark.
"""
