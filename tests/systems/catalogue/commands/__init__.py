"""Stories of `mesos` commands that a seed chooses, judged by what then runs and by what the volumes hold.

steps, generate     what a user may do, and how a seed chooses from it
files, spelling     the definitions and command lines of a step
model               the outcomes that the manual allows for a step
observation, judge  what the cluster really does, and how that differs from an outcome
site, runner        a cluster for each story; telling a story, and shrinking one that fails
"""
