package listen

import (
	"crypto/tls"
	"net"

	"github.com/natstomp/natstomp/connector/bufferpool"
)

// This file saves system calls on TLS connections. Package tls writes each record, which has at most 16 KiB, to the
// socket separately.

// maxBatchBytes is the size at which a batch is written without waiting for its end.
const maxBatchBytes = 256 << 10

// BatchTLSRecords calls write, which writes to nc. If nc uses TLS above WithStallTimeout, the records are collected and
// reach the socket in few large writes, before BatchTLSRecords returns. Only one goroutine may call it for a
// connection. After an error, it is unknown how much was sent.
func BatchTLSRecords(nc net.Conn, write func() error) error {
	tlsConn, isTLS := findLayer[*tls.Conn](nc)
	if !isTLS {
		return write()
	}
	c, ok := findLayer[*stallTimeoutConn](tlsConn)
	if !ok {
		return write()
	}
	c.writeMu.Lock()
	c.batch = bufferpool.Get()
	c.writeMu.Unlock()
	err := write()
	c.writeMu.Lock()
	defer c.writeMu.Unlock()
	if err == nil && len(*c.batch) > 0 {
		_, err = c.writeSocket(*c.batch)
	}
	bufferpool.Put(c.batch)
	c.batch = nil
	return err
}

// Write implements net.Conn. If the peer reads nothing for c.timeout, Write closes the connection and returns
// os.ErrDeadlineExceeded.
func (c *stallTimeoutConn) Write(p []byte) (int, error) {
	c.writeMu.Lock()
	defer c.writeMu.Unlock()
	if c.batch == nil {
		return c.writeSocket(p)
	}
	*c.batch = append(*c.batch, p...)
	if len(*c.batch) >= maxBatchBytes {
		if _, err := c.writeSocket(*c.batch); err != nil {
			return 0, err
		}
		*c.batch = (*c.batch)[:0]
	}
	return len(p), nil
}
