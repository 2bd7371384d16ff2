package backup

import (
	"google.golang.org/protobuf/proto"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
)

const (
	// responseBytesMax is the size limit of a response. The cluster and the client enforce it.
	responseBytesMax = recordbatch.LargeBatchBytesMax + 16<<20
	// responseWarningPercent is the share of responseBytesMax from which a run warns.
	responseWarningPercent = 80
)

// warnIfResponseNearLimit warns before a list grows too large for the single response in which the
// cluster returns it.
func warnIfResponseNearLimit[T proto.Message](b *backupRun, list []T, subject, remedy string) {
	const framingBytes = 3 // the tag and length of a list element

	size := 0
	for _, element := range list {
		size += framingBytes + proto.Size(element)
	}

	if percent := size / (responseBytesMax / 100); percent >= responseWarningPercent {
		b.addWarning("%s fill %d%% of the %d MiB limit on a response, beyond which backups fail; %s",
			subject, percent, responseBytesMax>>20, remedy)
	}
}
