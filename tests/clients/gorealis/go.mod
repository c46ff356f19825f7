module aurora-check

go 1.27

require github.com/aurora-scheduler/gorealis/v2 v2.22.2
