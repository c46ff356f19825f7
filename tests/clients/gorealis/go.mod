module aurora-check

go 1.21

require github.com/aurora-scheduler/gorealis/v2 v2.22.2
