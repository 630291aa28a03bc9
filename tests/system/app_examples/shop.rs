//! Many customers buy from one stock, through all nodes, while leaders are killed.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::thread::{self, sleep};
use std::time::Duration;

use ukehi_harness::process::{PATIENCE, many_connections, wait_for};

use super::clients::{Client, Outcome};
use super::cluster::Cluster;

const STOCK: u64 = 1000;
const CLIENTS: usize = 50;
const KILLS: u64 = 3;
/// Number of items that are sold around each kill.
const ROUND: u64 = 300;
/// Pause of a client that has to wait, or whose request has failed.
const PAUSE: Duration = Duration::from_millis(20);

/// What the threads of the sale share.
#[derive(Default)]
struct Sale {
    /// The highest number of an order that a client has been told.
    sold: AtomicU64,
    /// Clients pause at this order, so that the stock lasts for all kills on any machine.
    pause_at: AtomicU64,
    is_over: AtomicBool,
}

/// Ends the sale after a panic too.
struct End<'a>(&'a Sale);

impl Drop for End<'_> {
    fn drop(&mut self) {
        self.0.is_over.store(true, SeqCst);
    }
}

pub(crate) fn sell_out(cluster: &mut Cluster) {
    let mut client = cluster.client(0);
    for wrong in ["/shop/restock?count=-1", "/shop/restock", "/shop/buy"] {
        client.until_answered(|client| client.post(wrong, "")).expect(400);
    }
    let restocked = client.until_answered(|client| client.post(&format!("/shop/restock?count={STOCK}"), ""));
    assert_eq!(restocked.expect(200).field("left"), STOCK);

    let _turn = many_connections();
    let sale = &Sale::default();
    let purchases: BTreeMap<_, _> = thread::scope(|scope| {
        let _end = End(sale);
        let auditor = cluster.client(0);
        scope.spawn(move || audit(auditor, sale));
        let clients = (0..CLIENTS).map(|number| (number, cluster.client(number)));
        let buyers: Vec<_> = clients.map(|(number, client)| scope.spawn(move || buy(number, client, sale))).collect();
        kill_leaders(cluster, sale);
        sale.pause_at.store(u64::MAX, SeqCst);
        wait_for(4 * PATIENCE, "all clients are told that the shop is sold out", || {
            buyers.iter().all(|buyer| buyer.is_finished()).then_some(())
        });
        buyers.into_iter().flat_map(|buyer| buyer.join().expect("no answer is wrong")).collect()
    });

    assert_eq!(client.read("/shop/").expect(200).body, format!(r#"{{"left":0,"sold":{STOCK}}}"#));
    let state = cluster.state(1);
    let orders = state.iter().filter_map(|(key, customer)| Some((customer, key.strip_prefix("shop:order:")?)));
    let orders = orders.map(|(customer, order)| (customer.as_str(), order.parse().expect("it is a number"))).collect();
    expect_no_lie(&purchases, &orders);
    let last = format!(r#"{{"order":{STOCK},"customer":"{}"}}"#, state[&format!("shop:order:{STOCK}")]);
    assert_eq!(client.read(&format!("/shop/orders/{STOCK}")).expect(200).body, last);
    client.read(&format!("/shop/orders/{}", STOCK + 1)).expect(404);
}

fn kill_leaders(cluster: &mut Cluster, sale: &Sale) {
    let sold = |goal| wait_for(4 * PATIENCE, "the sale goes on", || (sale.sold.load(SeqCst) >= goal).then_some(()));
    for end in (1..=KILLS).map(|round| round * ROUND) {
        sale.pause_at.store(end, SeqCst);
        sold(end - ROUND / 2);
        let killed = cluster.kill_leader();
        sold(end);
        cluster.restart(killed);
    }
}

/// Buys until the shop is sold out, each time under another name. Returns the outcome for each name.
fn buy(number: usize, mut client: Client, sale: &Sale) -> Vec<(String, Outcome)> {
    let mut purchases = Vec::new();
    while !sale.is_over.load(SeqCst) {
        let sold_before = sale.sold.load(SeqCst);
        if sold_before >= sale.pause_at.load(SeqCst) {
            sleep(PAUSE);
            continue;
        }
        let customer = format!("{number}-{}", purchases.len());
        let outcome = client.post(&format!("/shop/buy?customer={customer}"), "");
        match outcome.answer() {
            Some(answer) if answer.status == 409 => {
                assert_eq!(client.read("/shop").expect(200).field("left"), 0, "the shop was not sold out");
                purchases.push((customer, Outcome::NotApplied));
                break;
            }
            Some(answer) => {
                let order = answer.expect(200).field("order");
                assert!(order > sold_before, "order {order} came after order {sold_before}");
                assert_eq!(order + answer.field("left"), STOCK);
                sale.sold.fetch_max(order, SeqCst);
            }
            None => sleep(PAUSE),
        }
        purchases.push((customer, outcome));
    }
    purchases
}

/// Each view of the shop adds up, and includes all orders that were confirmed before.
fn audit(mut client: Client, sale: &Sale) {
    while !sale.is_over.load(SeqCst) {
        let confirmed = sale.sold.load(SeqCst);
        if let Some(answer) = client.get("/shop").answer() {
            assert_eq!(answer.expect(200).field("sold") + answer.field("left"), STOCK);
            assert!(answer.field("sold") >= confirmed, "{} after order {confirmed}", answer.body);
        }
        sleep(PAUSE);
    }
}

/// Compares what each customer was told with the stored orders.
fn expect_no_lie(purchases: &BTreeMap<String, Outcome>, orders: &BTreeMap<&str, u64>) {
    let mut numbers: Vec<_> = orders.values().copied().collect();
    numbers.sort_unstable();
    assert!(numbers.into_iter().eq(1..=STOCK), "each item has one order, and each request at most one");
    let mut uncertain = 0;
    for (customer, outcome) in purchases {
        let stored = orders.get(customer.as_str()).copied();
        match outcome {
            Outcome::Answered(answer) => assert_eq!(stored, Some(answer.field("order")), "{customer}"),
            Outcome::NotApplied => assert_eq!(stored, None, "{customer} was refused"),
            Outcome::Uncertain => uncertain += 1,
        }
    }
    println!("{} requests for {STOCK} items; {uncertain} had no certain answer", purchases.len());
}
