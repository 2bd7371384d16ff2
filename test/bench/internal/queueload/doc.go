// Package queueload measures queues at scale: the cost of idle workers and of unattended backlogs, the
// delay of a job beside waiting workers and delayed jobs, and an outage of all workers.
package queueload
