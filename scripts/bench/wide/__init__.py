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
"""
