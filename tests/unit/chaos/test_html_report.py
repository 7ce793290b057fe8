"""The HTML report of a chaos run."""

from pycluster.chaos.html_report import to_html
from pycluster.chaos.run import Outcome
from pycluster.chaos.timeline import Event
from pycluster.chaos.verdict import check_run
from pycluster.chaos.workload import ClientRecord, Failure


def test_faults_are_numbered_and_html_escaped():
    record = ClientRecord(ack_times=[1.0, 1.05, 2.0], failures=[Failure(1.5, "lost")])
    events = (
        Event(1.2, "killed <7000>"),
        Event(1.9, "whole again", is_fault=False),
        Event(2.1, "stopped 7001"),
    )
    verdict = check_run({}, {}, [record], [], acknowledged=False)
    outcome = Outcome(begin=0.0, end=3.0, events=events, records=(record,), verdict=verdict)
    page = to_html(outcome, "a run", "3 writes")
    assert "<td>1</td><td>1.20 s</td><td>killed &lt;7000&gt;</td>" in page
    assert "<td>2</td><td>2.10 s</td><td>stopped 7001</td>" in page
    assert page.count("<line") == 3
    assert "1 errors" in page
    assert round(verdict.longest_gap_ms) == 950
