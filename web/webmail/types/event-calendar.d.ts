// The part of EventCalendar's interface that the calendar uses. Its own types need those of Svelte.

export type Content = string | { domNodes: Node[] };

/** A move or a resize. It has no distance if the pointer never was over a slot of the event's kind. */
export interface Change {
  event: { id: string };
  delta?: { seconds: number };
  startDelta?: { seconds: number };
  endDelta?: { seconds: number };
}

export interface Event {
  id: string;
  start: string;
  end: string;
  allDay: boolean;
  startEditable: boolean;
  durationEditable: boolean;
}

export interface Calendar {
  setOption(name: "events", value: Event[]): Calendar;
  unselect(): Calendar;
  updateEvent(event: Event): unknown;
  dateFromPoint(x: number, y: number): { date: Date } | null;
}

export interface Library {
  create(target: HTMLElement, options: Options): Calendar;
  destroy(calendar: Calendar): Promise<void>;
}

/** A `Date` has the shown time in the browser's zone, and a string has it without any. */
export interface Options {
  view: string;
  date: string;
  firstDay: number;
  timeZone: string;
  height: string;
  headerToolbar: Record<"start" | "center" | "end", string>;
  events: Event[];

  allDayContent: Content;
  dayCellContent?: (cell: { date: Date }) => Content;
  dayHeaderFormat: (date: Date) => Content;
  slotLabelFormat: (date: Date) => Content;
  eventContent: (shown: { event: { id: string; start: Date; end: Date; display: string } }) => Content;
  moreLinkContent: (hidden: { num: number }) => Content;
  eventDidMount: (shown: { el: HTMLElement }) => void;
  viewDidMount: () => void;
  eventAllUpdated: () => void;

  columnWidth: string;
  dayMaxEvents: boolean;
  nowIndicator: boolean;
  scrollTime: string;
  slotEventOverlap: boolean;
  slotHeight: number;
  snapDuration: string;

  eventResizableFromStart: boolean;
  longPressDelay: number;
  selectable: boolean;
  dateClick: (slot: { dateStr: string; allDay: boolean }) => void;
  select: (slots: { startStr: string; endStr: string; allDay: boolean }) => void;
  eventDrop: (change: Change) => void;
  eventResize: (change: Change) => void;
}
