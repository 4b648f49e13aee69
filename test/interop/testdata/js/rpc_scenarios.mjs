/** Request-reply scenarios. */

/** Sends the given number of requests without waiting, then receives the replies. */
export async function request(run) {
  const requester = await run.connectPeer("requester");
  await requester.subscribe(run.options.reply);
  await exchangeRequests(run, requester);
}

/**
 * Like request, but without subscribing to the reply destination. The server creates the subscription and uses the
 * destination as its id.
 */
export async function request_implicitly(run) {
  const requester = await run.connectPeer("requester");
  requester.acceptImplicitSubscription(run.options.reply);
  await exchangeRequests(run, requester);
}

async function exchangeRequests(run, requester) {
  const { destination, reply, count } = run.options;
  for (let n = 0; n < count; n++) {
    requester.send(destination, String(n), { "reply-to": reply, "correlation-id": String(n) });
  }
  await requester.takeMessages(count);
  await requester.close();
}

/** Replies to the given number of requests. Each reply contains the request body twice. */
export async function respond(run) {
  const responder = await run.connectPeer("responder");
  await responder.subscribe(run.options.destination);
  responder.emit("ready");
  for (let n = 0; n < run.options.count; n++) {
    const { headers, body } = await responder.nextMessage();
    responder.send(headers["reply-to"], new TextDecoder().decode(body).repeat(2), { by: "JavaScript" });
  }
  await responder.close();
}
