// Command shop runs a broker and three clients that share one policy. A STOMP client queries a NATS service and queues
// an order for a NATS worker. Each client logs in with its own JWT. Run it from the root of the repository:
//
//	go run ./examples/shop
package main

import (
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"time"

	"github.com/go-stomp/stomp/v3"
	"github.com/golang-jwt/jwt/v5"
	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/connector"
)

const timeout = 20 * time.Second

func main() { run("examples/shop/policy.csv") }

func run(policyFile string) {
	storeDir, err := os.MkdirTemp("", "natstomp-shop-")
	check(err)
	defer func() { check(os.RemoveAll(storeDir)) }()
	secret := rand.Text() + rand.Text()
	broker := startBroker(storeDir, policyFile, secret)
	defer func() { check(broker.Shutdown(context.Background())) }()
	listeners := broker.Status().Listeners
	stompAddress, natsAddress := listeners[0].Address, listeners[1].Address

	shop, err := stomp.Dial("tcp", stompAddress, stomp.ConnOpt.Login("shop", createJWT("shop", secret)))
	check(err)
	defer func() { _ = shop.Disconnect() }()

	stockErrors := make(chan error, 1)
	stock, err := nats.Connect(natsAddress, nats.Token(createJWT("stock", secret)), nats.Timeout(timeout),
		nats.ErrorHandler(func(_ *nats.Conn, _ *nats.Subscription, err error) { stockErrors <- err }))
	check(err)
	defer stock.Close()

	worker, err := nats.Connect(natsAddress, nats.Token(createJWT("worker", secret)), nats.Timeout(timeout))
	check(err)
	defer worker.Close()

	serveStock(stock)
	placeOrder(shop)
	shipOrder(worker)

	// The policy does not let the stock service read the orders. NATS reports that to the error handler.
	_, err = stock.SubscribeSync("stomp.queue.orders")
	check(err)
	select {
	case err := <-stockErrors:
		fmt.Println("stock  (NATS)  may not read the orders:", err)
	case <-time.After(timeout):
		fmt.Println("stock  (NATS)  may read the orders")
	}
}

// startBroker starts natstomp with a STOMP listener and the NATS gateway, both on free ports.
func startBroker(storeDir, policyFile, secret string) *connector.Server {
	config := connector.DefaultConfig()
	config.Listeners.TCP.Address, config.Listeners.NATS.Address = "127.0.0.1:0", "127.0.0.1:0"
	config.Listeners.WS.Address, config.Listeners.Admin.Address = "off", "off"
	config.Auth.Mode = "jwt"
	config.Auth.JWT.HMACSecret, config.Auth.JWT.Audience = connector.Secret(secret), "natstomp"
	config.Authz.Policy = policyFile
	config.NATS.Embedded.StoreDir = storeDir
	broker, err := connector.New(config)
	check(err)
	check(broker.Start(context.Background()))
	return broker
}

// createJWT returns a JWT for the user. In production, your identity provider does this.
func createJWT(user, secret string) string {
	claims := jwt.MapClaims{"sub": user, "aud": "natstomp", "exp": time.Now().Add(time.Hour).Unix()}
	token, err := jwt.NewWithClaims(jwt.SigningMethodHS256, claims).SignedString([]byte(secret))
	check(err)
	return token
}

// serveStock starts to respond to /query/stock.
func serveStock(conn *nats.Conn) {
	_, err := conn.Subscribe("stomp.query.stock", func(query *nats.Msg) {
		fmt.Printf("stock  (NATS)  received the query %q\n", query.Data)
		check(query.Respond([]byte("12 in stock")))
	})
	check(err)
	check(conn.Flush()) // Wait until the subscription exists.
}

// placeOrder asks for the stock, and then queues an order.
func placeOrder(conn *stomp.Conn) {
	replies, err := conn.Subscribe("/reply/stock", stomp.AckAuto)
	check(err)
	check(conn.Send("/query/stock", "text/plain", []byte("tea"), stomp.SendOpt.Header("reply-to", "/reply/stock")))
	reply, err := replies.Read()
	check(err)
	if reason := reply.Header.Get("x-error"); reason != "" {
		panic("the query failed: " + reason)
	}
	fmt.Printf("shop   (STOMP) received the reply %q\n", reply.Body)
	check(replies.Unsubscribe())

	const order = "two teas"
	check(conn.Send("/queue/orders", "text/plain", []byte(order), stomp.SendOpt.Receipt))
	fmt.Printf("shop   (STOMP) queued the order %q\n", order)
}

// shipOrder consumes one message from /queue/orders.
func shipOrder(conn *nats.Conn) {
	orders, err := conn.SubscribeSync("stomp.queue.orders")
	check(err)
	order, err := orders.NextMsg(timeout)
	check(err)
	fmt.Printf("worker (NATS)  shipped the order %q\n", order.Data)
	check(order.AckSync(nats.AckWait(timeout)))
}

// check keeps the example short. A real application would handle the error.
func check(err error) {
	if err != nil {
		panic(err)
	}
}
