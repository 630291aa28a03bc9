//! A bank with its own types of commands and results, atomic transfers, and a restart.
//!
//! `cargo run --example bank`

use std::collections::BTreeMap;
use std::env;

use amaters_cluster::{RaftConfig, RaftNode, RaftResult, Timestamp, TypedNode, TypedStateMachine};
use serde::{Deserialize, Serialize};

#[derive(Default, Serialize, Deserialize)]
struct Bank {
    /// Each account's balance in cents. The map is ordered, because all nodes must iterate in the
    /// same order.
    accounts: BTreeMap<String, u64>,
}

// Add new variants at the end: the log contains old commands, which identify their variant by its
// position.
#[derive(Serialize, Deserialize)]
enum Order {
    Deposit { to: String, cents: u64 },
    Transfer { from: String, to: String, cents: u64 },
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
enum Refusal {
    TooLittle { there_is: u64 },
    TooMuch,
}

impl TypedStateMachine for Bank {
    type Command = Order;
    type Result = Result<(), Refusal>;
    type Query = String;
    type Answer = u64;

    fn apply(&mut self, order: Order, _now: Timestamp) -> Result<(), Refusal> {
        let (from, to, cents) = match order {
            Order::Deposit { to, cents } => (None, to, cents),
            Order::Transfer { from, to, cents } => (Some(from), to, cents),
        };
        // All checks come first, so that an order is either carried out completely or not at all.
        let rest = match &from {
            Some(from) => {
                let there_is = self.query(from.clone());
                there_is.checked_sub(cents).ok_or(Refusal::TooLittle { there_is })?
            }
            None => 0,
        };
        let sum = self.query(to.clone()).checked_add(cents).ok_or(Refusal::TooMuch)?;
        if from.as_ref() == Some(&to) {
            return Ok(());
        }
        self.accounts.insert(to, sum);
        self.accounts.extend(from.map(|from| (from, rest)));
        Ok(())
    }

    fn query(&self, account: String) -> u64 {
        self.accounts.get(&account).copied().unwrap_or_default()
    }
}

fn main() -> RaftResult<()> {
    let dir = env::args().nth(1).unwrap_or_else(|| "bank".to_owned());
    let open = || -> RaftResult<TypedNode<Bank>> {
        RaftNode::builder(RaftConfig::new(1, vec![1])).data_dir(&dir).start_typed()
    };
    let (ann, bob) = ("Ann".to_owned(), "Bob".to_owned());

    let bank = open()?;
    let before = bank.query(&ann)? + bank.query(&bob)?;
    let deposited = bank.propose(&Order::Deposit { to: ann.clone(), cents: 100 })?;
    let transferred = bank.propose(&Order::Transfer { from: ann.clone(), to: bob.clone(), cents: 30 })?;
    assert_eq!((deposited, transferred), (Ok(()), Ok(())));
    let refused = bank.propose(&Order::Transfer { from: ann.clone(), to: bob.clone(), cents: 1_000_000 })?;
    println!("a million from Ann to Bob: {refused:?}");
    drop(bank);

    let bank = open()?;
    println!("after a restart Ann has {} cents, Bob {}", bank.query(&ann)?, bank.query(&bob)?);
    assert_eq!(bank.query(&ann)? + bank.query(&bob)?, before + 100, "no money comes or goes in a transfer");
    Ok(())
}
