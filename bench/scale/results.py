"""The measured figures, each with its floor and target."""

import os

import attrs


@attrs.frozen
class Result:
    """One figure. Lower is better, unless the target is above the floor. ``detail`` has the raw values."""

    name: str
    value: float
    floor: float
    target: float
    unit: str = ""
    detail: str = ""
    load_average: float = attrs.field(factory=lambda: os.getloadavg()[0])

    @property
    def meets_floor(self) -> bool:
        """Whether the value is at least as good as the floor."""
        return self._meets(self.floor)

    def __str__(self) -> str:
        verdict = "meets the floor" if self.meets_floor else "MISSES THE FLOOR"
        value, floor, target = (
            f"{round(each, 3):g}{self.unit}" for each in (self.value, self.floor, self.target)
        )
        return (
            f"{self.name}: {value} (floor {floor}, target {target}): "
            f"{'meets the target' if self._meets(self.target) else verdict}\n"
            f"    {self.detail}; load average {self.load_average:.1f}"
        )

    def _meets(self, bound: float) -> bool:
        return self.value >= bound if self.target > self.floor else self.value <= bound
