// Package metadata implements the state machine of the metadata Raft group. It holds the cluster's
// nodes, its topics with their replica placement, its share groups, users and ACLs, and the ID
// allocators.
//
// Apply executes the commands of an entry. It returns one Outcome per command, adds the changed
// records to a batch, and produces a new State. The records are stored under these keys:
//
//	prefix|0                              next topic, Raft group, producer and node ID
//	prefix|1|node ID                      node
//	prefix|2|topic ID                     topic with its partitions and their initial replicas
//	prefix|3|group ID                     moved or pinned partition; overrides its topic's copy
//	prefix|4                              voters of the metadata Raft group
//	prefix|5|node ID                      removed node
//	prefix|6|node ID|group ID|replica ID  replica that the node must delete
//	prefix|7                              cluster version
//	prefix|8                              consumer group coordinators
//	prefix|9                              authorization switch, revision of users and ACLs
//	prefix|10|user ID                     user
//	prefix|11|rule ID                     ACL
//	prefix|12|topic ID                    deleted topic that can be undeleted
//	prefix|13                             cluster-wide settings
//	prefix|14                             present if the list of auto-creation blocks has overflowed
//	prefix|14|topic name                  name that must not be auto-created
//	prefix|15|group name                  share group with its settings and subscriptions
//	prefix|16                             location and owner token of the remote storage
//	prefix|17|topic ID                    purged topic whose objects are yet to be deleted
//
// The replica's actor owns the StateMachine. All other code reads State, which is immutable and may
// be passed to any goroutine. Apply replaces the State only if something changed, and successive
// states share their unchanged parts.
//
// IDs are never reused:
//
//   - Topic IDs start at 1, or at the cluster-specific number set by RaiseVersion.
//   - Raft group IDs start at 2, because 1 is the metadata Raft group. Partitions that are created
//     together get consecutive IDs, so a few ID ranges are enough to find a Raft group's topic.
//   - Producer IDs start at 1 or, from Version8 on, at a cluster-specific number.
//   - A new node ID is higher than all earlier ones.
//
// # Desired membership
//
// A Raft group's ConfState holds its actual members. This package holds its desired members, called
// a target. Setting a target starts a replica move, which is in progress until the Raft group has
// reached the target. Nodes create and delete replicas according to these steps:
//
//   - Creation fixes the initial voters (Group.Replicas), which never change.
//   - A SetTarget command starts a move (Group.Open). Nodes that stay keep their replicas, and
//     other nodes get new replica IDs (State.Births). A move can supersede the one in progress.
//     Replicas that only the superseded move needed are then listed in Group.Leaving.
//   - A GroupSettled command completes the move. It makes the target's voters Group.Current and
//     schedules all other replicas for removal (State.Removals).
//   - A ReplicaGone command confirms that a node has deleted a replica, and clears the removal.
//
// All replicas of a deleted topic are scheduled for removal once it can no longer be undeleted (see
// deleted.go). A replica is never deleted merely because the metadata does not mention it. A node
// has at most one replica of a Raft group, and gets a new one only after it has confirmed the
// deletion of the previous one.
//
// Every node is a member of the metadata Raft group, either as a recorded voter or as a learner.
// Replica IDs in that Raft group equal node IDs, which is why node IDs are never reused. The ID of
// a removed node is rejected permanently. Data directory IDs are kept for the latest
// RemovedNodeHistoryMax removed nodes.
//
// A topic may start at offsets other than 0. They are stored in the topic at creation and are part
// of the initial state of each initial replica.
//
// # Users and ACLs
//
// A ChangeAccess command adds and removes users and ACLs atomically, conditional on the revision
// that it names. Package acl defines what an ACL means, and the routers enforce it. Passwords are
// stored only as SCRAM credentials.
//
// # Placement
//
// Placement is decided during Apply from the replicated state alone, so all replicas reach the same
// result. A partition's replicas are spread over racks first, then go to the nodes with the fewest
// replicas, then to the lowest node IDs. Draining nodes get none. Nodes without a rack count as one
// rack. The first replica of a partition is its preferred leader and campaigns first. It goes to
// the chosen node that is the preferred leader of the fewest partitions.
//
// The controller later moves replicas to keep the cluster balanced, unless rebalancing is off or
// the partition is pinned (rebalancing.go). RackLayout decides whether a Raft group would lose its
// majority with one rack.
//
// # Retention defaults
//
// A topic stores its retention defaults apart from its own settings, and they only rise. Looking up
// the current default would let one mistyped value delete records in every topic. Copying the
// default into retention.ms would not prevent that, because declarative tools reset the settings
// that they do not manage.
//
// # Changing a command's behavior
//
// During a rolling upgrade, old and new builds apply the same commands and must reach the same
// state. The effect of an existing command therefore never changes. New behavior needs a new field
// or command, or must depend on the entry's version, and belongs to the next raftcore.Version.
// RaiseVersion marks the point in the log from which all nodes support that version.
//
// # Out of scope
//
// The package does not know which nodes are alive, which replica leads a Raft group, or a Raft
// group's actual members. It sends no messages.
package metadata
