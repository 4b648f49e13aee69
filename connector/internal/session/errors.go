package session

import (
	"errors"

	"github.com/natstomp/natstomp/connector/internal/clienterr"
)

// Errors whose text the client receives in an ERROR frame.
var (
	errCommitAfterRequeue = &clienterr.Error{Text: "COMMIT failed and had no effect; " +
		"a message acknowledged in the transaction was requeued and delivered to another consumer"}
	errSlowConsumer  = clienterr.New("slow_consumer", "slow consumer")
	errFanoutBacklog = clienterr.New("slow_consumer",
		"slow consumer, the messages of a topic arrived faster than the server could deliver them to all subscribers")
)

// errAlreadyFailed ends the read loop without another ERROR frame. The connection's ERROR has already been queued, or
// will be queued after the pending receipts.
var errAlreadyFailed = errors.New("failed")
