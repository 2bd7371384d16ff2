package backup

import (
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/multiraftd/multiraftd/client/backup"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
)

const rebuiltTopicsNote = `Each partition ends where its records in the bucket end. Later records, passwords, quotas
and topics without tiered storage are not in the bucket, and need a backup. Queues deliver
every restored record again. Records and topics that were deleted in the old cluster's last
seconds may have returned.`

// printRebuiltPartitions prints the result of restore --from-remote.
func printRebuiltPartitions(o *cli.Options, cmd *cobra.Command, restored []backup.Restored) error {
	type view struct {
		Topic     string `json:"topic"`
		As        string `json:"as"`
		Partition uint32 `json:"partition"`
		Start     int64  `json:"start_offset"`
		End       int64  `json:"end_offset"`
		Records   int64  `json:"records"`
	}

	views := []view{}
	for _, r := range restored {
		shifts := map[uint32]int64{}
		for _, p := range r.Renumbered {
			shifts[p.Partition] = p.By
		}

		for _, p := range r.Topic.Partitions {
			shift := shifts[p.Partition]
			views = append(views, view{r.Topic.Name, r.As, p.Partition, p.Start - shift, p.End - shift, p.Records()})
		}
	}

	printRestoredConsumerGroups(cmd.ErrOrStderr(), restored)
	printRestoredQueues(cmd.ErrOrStderr(), restored)
	fmt.Fprintln(cmd.ErrOrStderr(), rebuiltTopicsNote)
	return o.PrintJSONOrText(cmd.OutOrStdout(), views, func(w io.Writer) {
		fmt.Fprintln(w, "TOPIC\tRESTORED-AS\tPARTITION\tSTART\tEND\tRECORDS")
		for _, v := range views {
			fmt.Fprintf(w, "%s\t%s\t%d\t%d\t%d\t%d\n", v.Topic, v.As, v.Partition, v.Start, v.End, v.Records)
		}
	})
}
