package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/raftcore/transaction"
	"github.com/multiraftd/multiraftd/router/kafka/internal/txn"
)

// blockingTxnHandler is blockingHandlerWithConn for the handlers of package txn.
func blockingTxnHandler[T kmsg.Request](handle func(context.Context, txn.Conn, T) kmsg.Response) startRequestFunc {
	return blockingHandlerWithConn(func(ctx context.Context, c *conn, req T) kmsg.Response {
		return handle(ctx, c, req)
	})
}

// TransactionConnection identifies connection c to the transaction coordinator. In version 1 of the
// transaction protocol, the coordinator uses it to detect delayed requests from an abandoned
// connection.
func (c *conn) TransactionConnection() transaction.Connection {
	return transaction.Connection{
		ID:           c.id,
		NewestID:     c.listener.server.lastConnID.Load(),
		MayNotRepeat: c.clientLibrary() == unnamedLibrary,
	}
}

// IsJavaClient implements txn.Conn.
func (c *conn) IsJavaClient() bool { return c.clientLibrary() == javaLibrary }
