"""What cannot be done is told with what to do instead, and has an exit code."""

import pytest

#: A command line, its exit code, and a part of what it says.
CASES = """
gte instances | 2 | Did you mean 'get'?
instances.ad w1 | 2 | Did you mean 'add'?
instances delte w1 | 2 | Did you mean 'delete'?
get.instances | 2 | 'get' has no 'instances'
get instnces | 2 | Did you mean 'instances'?
get instances --outptu json | 2 | Did you mean '--output'?
get instances -o jsn | 2 | Did you mean 'json'?
get i -o 'jsonpath={.a' | 2 | cannot be understood
get i -o jsonpath | 2 | Use jsonpath=TEMPLATE.
get | 2 | Missing argument
get instance/w1 w2 | 2 | has no type
get instance/w1 app/shop | 2 | one command for each type
get queues -l zone=a | 2 | --selector applies to apps, instances, consumers, branches
get instances --search x | 2 | --search applies to tasks
get instances --sort name -w | 2 | leave --sort out
get instances --sort nmae | 2 | Did you mean 'name'?
get instances -l zone | 2 | has no value
get instance w11 | 3 | Did you mean 'w1'?
get queues -a nope | 3 | 'cyme create app nope' creates it.
get queue nope | 3 | No app has a queue
describe instance | 2 | Which instance?
delete events | 2 | does not apply to events
events --since soon | 2 | 'soon' is not a time; use 90s
create instance shop/w9 | 2 | write 'instance w9 -a shop'
create queue a/b -a shop | 2 | is not a name for a queue
purge b/c -a shop | 3 | There is no queue named 'b/c'
create instance w9 | 2 | Which app? Name it with -a APP
create instance w9 -a shpo | 3 | 'cyme create app shpo' creates it. Did you mean 'shop'?
create instance w9 -a shop -q nope | 2 | 'cyme create queue nope -a shop' declares it
create consumer w1 | 2 | INSTANCE QUEUE
create pool=solo | 2 | Name the type to create.
create app | 2 | The app needs a name.
create app x --wait | 2 | are for instances
create app x Bad=1 | 2 | is not a parameter
create app x nope=1 | 2 | nope: is not known
create app x pool.a=1 | 2 | pool has no members
create app x pool=solo pool=solo | 2 | is given twice
set app x | 2 | Use: cyme set TYPE NAME PARAMETER=VALUE.
set app shpo pool=solo | 3 | Did you mean 'shop'?
set app shop userid=x | 2 | give its hostname
set app shop password=@nope | 2 | cannot be read
set app shop pool= --rolling | 2 | --rolling cannot reset a parameter
set app shop labels.a=b --rolling | 2 | --rolling does not apply to labels, only to
set instance w1 pool=solo --rolling | 2 | one app at a time
create schedule x -a shop every=5x | 2 | every must be a duration such as 90s, 5m
create schedule x -a shop args=42 | 2 | must be a JSON list, such as args='[42]'
create schedule x -a shpo every=5m | 3 | 'cyme create app shpo' creates it.
set schedule x -a shop every=5m | 3 | 'cyme create schedule x -a shop' creates it
describe schedule x | 3 | No app has a schedule named 'x'
pause schedule | 2 | Name only one schedule
pause instance/w1 | 2 | does not apply to instances, only to queues, schedules
run nightly | 2 | Which app? Name it with -a APP
delete queues --all | 2 | Which app? Name it with -a APP
delete app shop --stop-timeout 0 | 2 | --stop-timeout is for instances
delete instances | 2 | Name them, or add --all
delete instance w1 --all | 2 | Name what to delete, or
delete branches --all --yes | 2 | Name them
delete instances --all --yes -a '' | 2 | -a is empty
cancel --state RECEIVED --yes -a '' | 2 | -a is empty
delete apps --all --yes -a shop | 2 | Use 'cyme delete app shop'
start | 2 | Which instances?
start w1 --all | 2 | Name instances, or choose
restart w1 --at-a-time 0 | 2 | give a number, or all
drain branch2 | 3 | 'cyme get branches' lists the existing ones. Did you mean 'branch1'?
-a x queues.add q e direct k [1] | 2 | must be a JSON object
-a x queues.add q e direct k { | 2 | are not JSON
queue shop orders shop.example/x | 2 | must begin with http:// or https://, as http://host/path
queue shop orders http://t/ --eta 10m | 2 | is not a time such as
queue shop orders http://t/ -d @nope | 2 | cannot be read
purge nope -a shop | 3 | 'cyme create queue nope -a shop' declares it.
purge a b c | 2 | Name only one queue.
pause nope -a shop | 3 | 'cyme create queue nope -a shop' declares it.
wait task a b -a shop | 2 | Name only one task.
wait instance w1 --wait-timeout nan | 2 | 'nan' is not a number of seconds, or a duration such as
wait branch b | 2 | does not apply to branches
--url a --context b get apps | 2 | not both
--url ftp://a get apps | 2 | is not a branch URL
--url http://me:pw@a get apps | 2 | use token= or 'cyme login'
context use prd | 3 | There is no context named 'prd'
login | 2 | Name the URL or the invitation.
diff -f nope.toml | 2 | cannot be read: no such file
"""


@pytest.mark.usefixtures("still_branch")
@pytest.mark.parametrize("line", CASES.strip().split("\n"))
def test_explains_what_to_do(line, cli):
    words, code, expected = line.split(" | ")
    ran = cli(words, code=int(code))
    assert expected in " ".join(ran.err.split())
    assert not ran.out
