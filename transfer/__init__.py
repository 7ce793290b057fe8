"""``pycluster import``: copies a running Redis or Valkey into a cluster, while both serve.

``backup`` and ``restore`` have a folder of their own. ``stream``, ``translate`` and ``vocabulary`` are in
``translation``.

``stream`` reads what a source sends after the handshake. The engine's ``RdbSplitter`` cuts the snapshot
into keys with their DUMP payloads, without decoding them, and the offset in the live stream is counted
command by command. ``translate`` turns both into commands that a cluster can execute. What a command means
is asked of the source itself (``vocabulary``), which may be newer than the cluster or have renamed it.
``sink`` sends the commands through the client's pipelines, one batch at a time for each source, so that
only a few megabytes ever wait.

``changes`` remembers which keys the stream has touched. Those that no command can keep in step are *dirty*,
and copied again whenever they have changed; the others are compared. ``comparison`` compares round after
round while the source is written to: it reads keys at the source, waits until the cluster has caught up
with that moment, and reads them there. A key that differs then, and that the stream has not touched since,
is wrong. So only the keys of the last moments are left for the pause, in which ``run`` has them compared.

A whole server that moves behind a plain port needs none of that (``plain``): the port's owner follows it as
any replica does, and leads again when both have the same offset and as many keys.
"""
