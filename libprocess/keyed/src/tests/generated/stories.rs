//! Short stories that have failed, and checks that the model does not make.

use super::{
    script::{Detour, Ending, Queueing, Reminder, Script, Send, Spread, Target, Write},
    steps::Calls,
    *,
};

const SHAPE: Shape = Shape {
    instances: 1,
    partitions: 1,
    outbox: 8,
    idle_after: mins(2),
    max_active: 32_768,
    capacity: 512,
    memory_mebibytes: 24,
    max_state_bytes: u64::MAX,
    streaming: Streaming::Never,
    queueing: Queueing::Never,
    is_short_of_cpu: true,
};

fn key(key: u32) -> Target {
    Target { kind: 0, key }
}

fn doing(write: Write) -> Script {
    Script { write, ..Script::default() }
}

fn after(detour: Detour) -> Script {
    Script { detours: vec![detour], ..Script::default() }
}

fn sending(to: Target, count: u32, spread: Spread, script: Script) -> Script {
    doing(Write::Commit { sends: vec![Send { to, count, spread, script }], reminder: None, reply: 0 })
}

fn calls(to: Target, count: u32, spread: Spread, script: Script) -> Calls {
    Calls { to, count, spread, script, has_idempotency_key: false, timeout: secs(30) }
}

fn call(script: Script) -> Step {
    Step::Call(calls(key(0), 1, Spread::OneKey, script))
}

fn check(shape: Shape, steps: &[Step]) {
    simulate(few_seeds().max_steps(MAX_SIMULATION_STEPS), async |sim| tell(&sim, shape, steps).await);
}

#[test]
fn commit_that_does_not_fit_an_empty_volume_is_reported() {
    let fan_out = sending(key(2), 200, Spread::ManyKeys, Script::default());
    check(Shape { max_state_bytes: 20_000, ..SHAPE }, &[call(sending(key(1), 1, Spread::OneKey, fan_out))]);
}

#[test]
fn fix_soon_reaches_a_reminder_that_has_failed_for_long() {
    let reminder = Reminder { delay: secs(1), script: after(Detour::FailUntilFixed).into(), is_cancelled: false };
    let reminding = doing(Write::Commit { sends: Vec::new(), reminder: Some(reminder), reply: 0 });
    check(SHAPE, &[call(reminding), Step::Wait(secs(330))]);
}

#[test]
fn backup_restores_into_partitions_that_it_overfills() {
    let fill = Step::Call(calls(key(0), 1, Spread::OneKey, doing(Write::Pad(14_000))));
    check(Shape { max_state_bytes: 20_000, ..SHAPE }, &[fill, Step::Wait(secs(1)), Step::BackUp, Step::Restore(2)]);
}

fn metric(story: &Story, name: &str) -> u64 {
    story.program.node(0).metrics().snapshot()[name] as u64
}

#[test]
fn fan_out_beyond_both_boxes_drains() {
    let post = sending(key(1), 8, Spread::ManyKeys, sending(key(100), 40, Spread::ManyKeys, Script::default()));
    check(SHAPE, &[call(post), Step::Wait(millis(30)), Step::PowerCut]);
}

#[test]
fn stashed_messages_survive_sleep_and_fill_no_inbox() {
    let gated = sending(key(1), 2, Spread::Gated, Script::default());
    let stashed = sending(key(10), 40, Spread::ManyKeys, after(Detour::Stash(secs(5))));
    check(Shape { idle_after: millis(300), ..SHAPE }, &[call(stashed), Step::Wait(secs(1)), call(gated)]);
}

#[test]
fn piped_work_survives_a_crash() {
    let reminder = Reminder { delay: Duration::ZERO, script: after(Detour::Pipe(secs(2))).into(), is_cancelled: false };
    let reminding = doing(Write::Commit { sends: Vec::new(), reminder: Some(reminder), reply: 0 });
    let piping = sending(key(1), 3, Spread::OneKey, after(Detour::Pipe(secs(2))));
    check(SHAPE, &[call(reminding), call(piping), Step::Wait(secs(1)), Step::PowerCut]);
}

#[test]
fn stashed_call_takes_effect_once_although_its_caller_has_left() {
    let script = Script { detours: vec![Detour::Pipe(millis(20)), Detour::Stash(secs(5))], ..Script::default() };
    let impatient = Calls { has_idempotency_key: true, timeout: secs(1), ..calls(key(0), 1, Spread::OneKey, script) };
    check(SHAPE, &[Step::Call(impatient)]);
}

#[test]
fn background_work_outlasts_its_call() {
    let script = Script { ending: Ending::Background(secs(4), key(1)), ..Script::default() };
    check(SHAPE, &[Step::Call(Calls { timeout: secs(2), ..calls(key(0), 1, Spread::OneKey, script) })]);
}

#[test]
fn large_replies_stay_within_the_budget() {
    let stored = doing(Write::Commit { sends: Vec::new(), reminder: None, reply: 60_000 });
    let steps = [
        Step::Call(calls(key(0), 100, Spread::OneKey, doing(Write::Read { reply: 300_000 }))),
        Step::Call(Calls { has_idempotency_key: true, ..calls(key(1), 200, Spread::ManyKeys, stored) }),
    ];
    check(SHAPE, &steps);
}

#[test]
fn busy_large_keys_are_named_and_hold_no_small_one_up() {
    simulate(few_seeds(), async |sim| {
        let mut story = Story::begin(&sim, SHAPE).await;
        story.apply(&Step::Call(calls(key(0), 6, Spread::ManyKeys, doing(Write::Pad(1_000_000))))).await;
        story.apply(&Step::Wait(secs(1))).await;
        story.apply(&Step::PowerCut).await;
        story.apply(&Step::Wait(secs(3))).await;
        story.apply(&Step::Call(calls(key(0), 6, Spread::ManyKeys, after(Detour::Sleep(secs(5)))))).await;
        story.apply(&Step::Wait(secs(4))).await;
        assert_mentions(story.problems(Kind::MemoryLow), "busy keys use all 3 MiB for awake keys");
        story.finish().await;
    });
}

/// The work outlasts the `job_time` of a story, and has more keys than may be awake.
#[test]
fn long_work_keeps_its_message_and_is_not_interrupted() {
    simulate(few_seeds().max_steps(MAX_SIMULATION_STEPS), async |sim| {
        let mut story = Story::begin(&sim, Shape { idle_after: secs(3), max_active: 1, ..SHAPE }).await;
        let work = after(Detour::Pipe(secs(80)));
        let reminder = Reminder { delay: Duration::ZERO, script: work.clone().into(), is_cancelled: false };
        let sends = vec![Send { to: key(1), count: 2, spread: Spread::ManyKeys, script: work }];
        story.apply(&call(doing(Write::Commit { sends, reminder: Some(reminder), reply: 0 }))).await;
        story.apply(&Step::Wait(secs(70))).await;
        assert_eq!((metric(&story, "keyed/inbox_messages"), metric(&story, "keyed/reminders")), (2, 1));
        assert_eq!(story.client.outside.lock().runs, 4);
        story.apply(&Step::PowerCut).await;
        story.finish().await;
    });
}

/// Only the second type's outbox fills, and the callers of the first must notice.
#[test]
fn lasting_overload_pushes_back_on_callers() {
    simulate(few_seeds(), async |sim| {
        let mut story = Story::begin(&sim, SHAPE).await;
        let (relay, slow) = (Target { kind: 1, key: 0 }, after(Detour::Sleep(secs(5))));
        let mut largest = 0;
        for number in 0..300 {
            let payment = sending(key(1000 + 2 * number), 2, Spread::ManyKeys, slow.clone());
            story.apply(&call(sending(relay, 1, Spread::OneKey, payment))).await;
            story.apply(&Step::Wait(millis(50))).await;
            largest = largest.max(metric(&story, "keyed/outbox_messages"));
        }
        assert!((3 * SHAPE.outbox..6 * SHAPE.outbox).contains(&largest), "{largest} messages were in the outboxes");
        assert!(!story.client.outside.lock().refused.is_empty());
        story.drain().await;
        story.apply(&call(sending(relay, 1, Spread::OneKey, Script::default()))).await;
        story.finish().await;
        assert!(matches!(story.client.model.lock().calls.last().unwrap().outcome, model::Outcome::Acknowledged(_)));
    });
}

#[test]
fn key_that_cannot_wake_for_lack_of_memory_answers_full() {
    simulate(few_seeds().max_steps(MAX_SIMULATION_STEPS), async |sim| {
        let mut story = Story::begin(&sim, SHAPE).await;
        let large = doing(Write::Pad(1_000_000));
        story.apply(&Step::Call(calls(key(0), 1, Spread::OneKey, large.clone()))).await;
        story.apply(&Step::Wait(secs(1))).await;
        let busy = Script { ending: Ending::Background(secs(40), key(9)), ..large };
        for number in 1..=4 {
            story.apply(&Step::Call(calls(key(number), 1, Spread::OneKey, busy.clone()))).await;
            story.apply(&Step::Wait(secs(1))).await;
        }
        let sleeper = story.client.types[0].pid(key(0).name());
        assert_eq!(sleeper.ask(actor::Message::Ping, secs(20)).await, Err(AskError::Full));
        story.finish().await;
    });
}

/// Each instance in turn is cut off just before a handler queues a commit, and shows it to another key.
fn commit_while_cut_off() -> (Shape, Vec<Step>) {
    let script = Script { ending: Ending::Show(key(1)), ..after(Detour::Sleep(millis(300))) };
    let steps = (0..3).flat_map(|instance| [call(script.clone()), Step::Wait(millis(200)), Step::CutOff(instance, secs(8))]);
    (Shape { instances: 3, queueing: Queueing::Always, ..SHAPE }, steps.collect())
}

#[test]
fn deposed_leader_shows_no_queued_commit() {
    let (shape, steps) = commit_while_cut_off();
    check(shape, &steps);
}

#[test]
fn early_message_to_another_key_is_found() {
    let (shape, steps) = commit_while_cut_off();
    let failure = std::panic::catch_unwind(|| {
        simulate(Seeds::of(1..=3).once().must_fail().max_steps(MAX_SIMULATION_STEPS), async |sim| {
            OPENS_GATES.set(true);
            tell(&sim, shape, &steps).await;
        })
    });
    OPENS_GATES.set(false);
    assert_mentions(failure.unwrap_err().downcast::<String>().unwrap(), "a key has shown what it has not stored");
}
