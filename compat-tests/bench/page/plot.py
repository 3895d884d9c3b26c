"""Plots latency against throughput.

    plot.py TITLE FILE < CURVES

The input is the result of `text.sweep_curves` as JSON. The same input gives the same file.
"""

import json
import sys

import matplotlib
from matplotlib.figure import Figure
from matplotlib.ticker import NullFormatter

# The colors can be told apart with a color vision deficiency, and the markers without color.
STYLES = [("#0072b2", "o"), ("#d55e00", "s"), ("#555555", "^")]
PANELS = {"p50_ms": "median", "p99_ms": "p99"}


def main() -> None:
    title, file = sys.argv[1:]
    curves = json.load(sys.stdin)
    matplotlib.rcParams.update({"svg.fonttype": "none", "svg.hashsalt": "ottla"})
    figure = Figure(figsize=(9, 3.8), layout="constrained")
    for axes, (quantile, name) in zip(figure.subplots(1, 2, sharey=True), PANELS.items(), strict=True):
        for (broker, curve), (color, marker) in zip(curves.items(), STYLES, strict=False):
            steps = [curve[rate] for rate in sorted(curve, key=float) if "failed" not in curve[rate]]
            axes.plot([step["mb_per_s"] for step in steps], [step[quantile] for step in steps], label=broker,
                      color=color, marker=marker, markersize=4)
        axes.set(title=f"{title}: {name}", xlabel="Throughput (MB/s)", yscale="log", xlim=(0, None))
        axes.yaxis.set_major_formatter("{x:,g}")
        axes.yaxis.set_minor_formatter(NullFormatter())
        axes.grid(alpha=0.3)
    figure.axes[0].set_ylabel("Produce latency (ms), logarithmic")
    figure.legend(handles=figure.axes[0].lines, loc="outside lower center", ncols=len(curves), frameon=False)
    figure.savefig(file, metadata={"Date": None, "Creator": None})


if __name__ == "__main__":
    main()
