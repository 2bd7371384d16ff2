package main

import (
	"encoding/binary"
	"encoding/gob"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// recording holds the transcripts (requests and responses) of all scripts that ran against one
// cluster.
type recording struct {
	// The request versions that multiraftd supports; the scripts use only these.
	Offered     apiVersions
	Transcripts []*transcript
}

// apiVersions maps each request type that a server supports to its versions.
type apiVersions map[kmsg.Key]versionRange

// versionRange is an inclusive range of versions.
type versionRange struct{ Min, Max int16 }

func (r versionRange) contains(version int16) bool { return r.Min <= version && version <= r.Max }

// transcript records one run of a script against one cluster.
type transcript struct {
	Script string
	Prefix string // starts the names of the script's topics, consumer groups and users
	// Independent is true if no request of the script depends on the outcome of an earlier one. The
	// comparison can then continue even after one cluster has accepted a change that the other
	// rejected.
	Independent bool
	Exchanges   []*exchange
	// Aliases maps each ID or name that is specific to the cluster to a name that is the same for
	// both clusters.
	Aliases      map[string]string
	BrokerByPort map[int32]int32
	Start, End   time.Time
	Failure      string // why the script stopped early, or empty
}

// exchange is one request, its response, and what the script knew when it sent the request.
type exchange struct {
	Key     kmsg.Key
	Version int16
	Broker  int32  // the broker that received the request
	Role    string // that broker's role, such as "coordinator"
	Note    string // what is unusual about the request, where its fields do not show it
	// Race is nonzero for requests that were sent concurrently, and is the same for all of them.
	// Their responses are compared in sorted order, because any of them may win.
	Race              int
	Request, Response []byte // message bodies, without headers
	Outcome           string

	// Partitions holds the leadership of each partition when the request was sent. Each topic
	// appears under both its name and its ID.
	Partitions    map[string][]leadership
	DeletedTopics []string
	DownBroker    int32 // ID of the broker that has been killed, or 0 if all brokers are up
}

// These are the outcomes of an exchange.
const (
	outcomeResponse   = "response"
	outcomeNoResponse = "no response"
	outcomeClosed     = "connection closed"
	outcomeMalformed  = "malformed response"
)

// leadership describes the leader of a partition.
type leadership struct {
	Leader        int32
	Epoch         int32
	PreviousEpoch int32 // the epoch before the last leader change that the script saw, or -1
	// LeaderPlaced and ReplicasPlaced are true if the script chose the leader and the replicas, so
	// that their broker IDs are the same in both clusters.
	LeaderPlaced, ReplicasPlaced bool
}

func (e *exchange) decodeRequest() (kmsg.Request, error) {
	req := e.Key.Request()
	req.SetVersion(e.Version)
	return req, req.ReadFrom(e.Request)
}

func decodeResponse(key kmsg.Key, version int16, body []byte) (kmsg.Response, error) {
	// A server rejects an unknown version of ApiVersions with a response in version 0.
	if key == kmsg.ApiVersions && len(body) >= 2 && int16(binary.BigEndian.Uint16(body)) == kerr.UnsupportedVersion.Code {
		version = 0
	}
	resp := key.Response()
	resp.SetVersion(version)
	return resp, resp.ReadFrom(body)
}

func recordingPath(dir, clusterName string) string { return filepath.Join(dir, clusterName+".gob") }

func (r *recording) save(path string) error {
	file, err := os.Create(path)
	if err != nil {
		return fmt.Errorf("saving the recording: %w", err)
	}
	return errors.Join(gob.NewEncoder(file).Encode(r), file.Close())
}

func loadRecording(path string) (*recording, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, fmt.Errorf("loading the recording of an earlier run: %w", err)
	}
	defer file.Close() // The file is only read.
	r := new(recording)
	if err := gob.NewDecoder(file).Decode(r); err != nil {
		return nil, fmt.Errorf("decoding %s: %w", path, err)
	}
	return r, nil
}
