package txn

import (
	"github.com/multiraftd/multiraftd/raftcore/transaction"
	"github.com/multiraftd/multiraftd/router/broker"
	"github.com/multiraftd/multiraftd/router/kafka/internal/handler"
)

// Handler serves the requests of transactional producers.
type Handler struct {
	broker     *broker.Local
	authorizer *handler.Authorizer
}

// NewHandler returns the transaction handler of one Kafka address.
func NewHandler(b *broker.Local, authorizer *handler.Authorizer) *Handler {
	return &Handler{broker: b, authorizer: authorizer}
}

// Conn is the client connection on which a request arrived.
type Conn interface {
	// TransactionConnection identifies the connection to the transaction coordinator.
	TransactionConnection() transaction.Connection
	// IsJavaClient reports whether the client is Apache Kafka's Java library.
	IsJavaClient() bool
	// NoteTransaction records an EndTxn or TxnOffsetCommit in version 1 of the transaction protocol.
	NoteTransaction()
}
