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

// transcript holds the requests and responses of one test script, run against one cluster.
type transcript struct {
	Script string
	Prefix string // the prefix of every topic, consumer group and user name that the script uses
	// Independent is true if no request of the script depends on the outcome of an earlier request.
	// The comparison can then continue after a request that succeeded on only one of the clusters.
	Independent bool
	Exchanges   []*exchange
	// Aliases maps each ID or name that is specific to the cluster to a name that is the same for
	// both clusters.
	Aliases      map[string]string
	BrokerByPort map[int32]int32
	Start, End   time.Time
	Failure      string // why the script stopped early, or empty
	// HasMissedState is true if the script stopped because the cluster did not reach a needed state.
	HasMissedState bool
}

// recordFailure keeps only the first error, because a later one is usually its consequence.
func (t *transcript) recordFailure(err error) {
	if t.Failure == "" {
		t.Failure, t.HasMissedState = err.Error(), errors.Is(err, errStateNotReached)
	}
}

// exchange is one request and its response. It also records the cluster state at the time of the
// request, such as the partition leaders.
type exchange struct {
	Key     kmsg.Key
	Version int16
	Broker  int32  // the broker that received the request
	Role    string // that broker's role, such as "coordinator"
	// What is unusual about the request if its fields do not show it, such as "retry".
	Note string
	// Race identifies a set of requests that were sent concurrently. It is 0 for any other request.
	// The responses in a set are sorted before they are compared, because a broker may handle the
	// requests in any order.
	Race              int
	Request, Response []byte // message bodies, without headers
	Outcome           string

	// Partitions holds the leadership of each partition when the request was sent. Each topic
	// appears under both its name and its ID.
	Partitions    map[string][]partitionLeaderState
	DeletedTopics []string
	DownBroker    int32 // ID of the broker that has been killed, or 0 if all brokers are up
}

// These are the values of exchange.Outcome, which records whether and how a broker responded.
const (
	outcomeResponse   = "response"
	outcomeNoResponse = "no response"
	outcomeClosed     = "connection closed"
	outcomeMalformed  = "malformed response"
)

// partitionLeaderState describes the leader of a partition.
type partitionLeaderState struct {
	Leader        int32
	Epoch         int32
	PreviousEpoch int32 // the leader epoch before the last observed leader change, or -1
	// LeaderPlaced is true if the test chose the leader, and ReplicasPlaced if it chose the
	// replicas. Only then must Kafka and multiraftd report the same broker IDs.
	LeaderPlaced, ReplicasPlaced bool
}

func (e *exchange) decodeRequest() (kmsg.Request, error) {
	req := e.Key.Request()
	req.SetVersion(e.Version)
	return req, req.ReadFrom(e.Request)
}

func decodeResponse(key kmsg.Key, version int16, body []byte) (kmsg.Response, error) {
	// A server rejects an unknown version of ApiVersions with a response in version 0.
	if key == kmsg.ApiVersions && len(body) >= 2 &&
		int16(binary.BigEndian.Uint16(body)) == kerr.UnsupportedVersion.Code {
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
