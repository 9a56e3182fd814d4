"""The wide table: what every command costs, in every form. rows/wide.py makes its rows.

| module | job |
|---|---|
| cases/ | the cases, by family |
| case, checks | the words in which a case is written, and what its replies must be |
| kinds, inputs | the data that a case finds, and what stands for each `$name` in its commands |
| coverage | compares the cases with the product's table of commands |
| forms, session | the stores, and the connections to one |
| timing | the processor time of a case |
| summary | means and worst cases |

A row `wide-FORM-FAMILY` has the cases of one family, and stores of its own. A case's name ends with
its size: `10`, `10k` and `100k` count elements or keys, and `100b` to `1mb` are a value's length.

* The run asks the server for COMMAND, and fails if a command has neither a case nor a reason in
  coverage.py. A unit test does the same with the manual's list. Where Valkey lacks a command, it
  gets the nearest that it has, such as XDEL for XDELEX.
* One operation runs at a time, and the operations go to Ringcask's servers in turn. So no two share
  a sync, and a blocking command finds its element. Each reply is checked.
* A figure is the processor time of all servers for one operation, without the ECS. It includes the
  work after the last reply, until the servers are quiet or 3 s have passed. What idle servers use
  in that wait is subtracted.
* A case's turn lasts a fiftieth of `--seconds`, and has 1 to 300 operations. The time to prepare
  them shortens the turn, and is not counted. So a quick command that needs a new large collection,
  such as UNLINK, has few operations and a rough figure. The programs of `--before` get as many
  operations as today's.
* A write gets a small value or collection of its own. Writes share a large one, unless they remove
  it. An element that a write removes is added before the turn.
* Names, values and positions are drawn anew for each run, and all sides get the same. The run
  prints its seed, and `--seed` repeats it.
"""
