//! Inputs that come seldom: recovery, unknown frameworks, maintenance, the whitelist, operators and providers.

use mesos_protocol::agent::Unavailability;

use super::super::model::Away;
use super::*;
use crate::InverseAnswer;

impl Pair {
    /// As after a fail-over: with quota, offers wait for four of five agents, or for five seconds.
    pub(super) fn recover(&mut self) {
        self.allocator.recover(5, [(role("c"), quota("cpus:2", ""))], self.now).unwrap();
        self.model.quotas.insert(role("c"), (Sum::from([("cpus".to_owned(), 2000)]), Sum::new()));
        self.model.recovery = Some((4, self.now + seconds(5)));
    }

    pub(super) fn rare(&mut self) {
        match self.pick(7) {
            0 => self.set_whitelist(),
            1 | 2 => self.set_maintenance(),
            3 => self.answer_to_maintenance(),
            4 => self.reserve_as_operator(),
            5 => self.add_provider(),
            _ => self.end_unknown_task(),
        }
    }

    /// What an agent reports as used, by a known framework or another.
    pub(super) fn use_already(&mut self, place: usize, user: FrameworkId, resources: Resources) {
        if !self.model.frameworks.contains_key(&user) {
            self.model.agent(place).unknown.insert(user, resources);
            return;
        }
        let on = self.model.agent(place).id.clone();
        for (path, part) in resources.allocations() {
            self.model.hold(place, &(user.clone(), path.clone()), &crate::ledger::without_role(&part), true, true);
            self.used.push(Allocated { framework: user.clone(), role: path, agent: on.clone(), resources: part });
        }
    }

    /// Assigns a new framework its orphaned resources, and returns their agents.
    pub(super) fn adopt(&mut self, id: &FrameworkId) -> BTreeSet<usize> {
        let mut places = BTreeSet::new();
        for place in 0..self.model.agents.len() {
            let unknown = self.model.agents[place].as_mut().and_then(|agent| agent.unknown.remove(id));
            if let Some(resources) = unknown {
                self.use_already(place, id.clone(), resources);
                places.insert(place);
            }
        }
        places
    }

    fn end_unknown_task(&mut self) {
        let users =
            |(place, agent): (usize, &ModelAgent)| Some((place, agent.id.clone(), agent.unknown.keys().next()?.clone()));
        let Some((place, on, user)) = self.model.known().find_map(users) else { return };
        let resources = self.model.agent(place).unknown.remove(&user).unwrap();
        self.allocator.recover_resources(&user, &on, &resources, None, true, self.now).unwrap();
    }

    fn set_whitelist(&mut self) {
        let hosts = (0..4).map(|number| format!("host{number}")).filter(|_| self.choices.next().is_multiple_of(2));
        let hosts: BTreeSet<String> = hosts.collect();
        let whitelist = self.chance(30).then_some(hosts);
        self.allocator.update_whitelist(whitelist.clone());
        self.model.whitelist = whitelist;
    }

    fn set_maintenance(&mut self) {
        let (id, begins) = (self.any_agent(), self.chance(75));
        let Some(place) = self.model.place_of(&id) else { return };
        let unavailability = begins.then_some(Unavailability { start: seconds(9), duration: None });
        self.allocator.update_unavailability(&id, unavailability).unwrap();
        self.model.agent(place).away = begins.then(Away::default);
        self.model.ask(place);
    }

    fn answer_to_maintenance(&mut self) {
        let (id, refuse) = (self.any_framework(), [None, Some(seconds(0)), Some(seconds(3))][self.pick(3)]);
        let asked = |agent: &ModelAgent| agent.away.as_ref().is_some_and(|away| away.asked.contains(&id));
        let Some((place, on)) =
            self.model.known().find(|(_, agent)| asked(agent)).map(|(place, agent)| (place, agent.id.clone()))
        else {
            return;
        };
        self.allocator.update_inverse_offer(&on, &id, Some(InverseAnswer::Decline), refuse, self.now).unwrap();
        let until = refuse.map_or(self.now, |refuse| self.now + refuse);
        let now = self.now;
        let away = self.model.agent(place).away.as_mut().unwrap();
        away.asked.remove(&id);
        if until > now {
            away.refused.insert(id, until);
        }
    }

    /// Reserves a processor that is free.
    fn reserve_as_operator(&mut self) {
        let id = self.any_agent();
        let Some(place) = self.model.place_of(&id) else { return };
        let (plain, free) = (res("cpus:1"), self.model.agent(place).free());
        let reserved = plain.push_reservation(&Reservation::dynamic(role("a"))).unwrap();
        if free.contains(&plain) {
            crate::tests::kit::convert_total(&mut self.allocator, &id, &plain, &reserved).unwrap();
            self.model.ask(place);
            let total = &mut self.model.agent(place).total;
            total.subtract(&plain).unwrap();
            total.add(&reserved);
        }
    }

    fn add_provider(&mut self) {
        let id = self.any_agent();
        let Some(place) = self.model.place_of(&id) else { return };
        self.allocator.add_resource_provider(&id, &res("disk:10"), []).unwrap();
        self.model.agent(place).total.add(&res("disk:10"));
        self.model.ask(place);
    }
}
