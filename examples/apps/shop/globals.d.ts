// The engine sends requests as events, as a service worker gets them.
declare function addEventListener(type: 'fetch', listener: (event: FetchEvent) => void): void;
